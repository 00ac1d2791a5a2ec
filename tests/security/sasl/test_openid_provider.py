"""OAUTHBEARER with a real OpenID provider, and clients that fetch their tokens from it."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

import confluent_kafka
import pytest

import kraft
from interop.openid.provider import OpenIdProvider, openid_provider
from tests.security.sasl.logins import TIMEOUT

pytestmark = pytest.mark.tools


@pytest.fixture(scope="module")
def provider() -> Iterator[OpenIdProvider]:
    with openid_provider() as running:
        yield running


@pytest.fixture
async def address(start: Any, provider: OpenIdProvider) -> str:
    node = await start({"sasl.enabled.mechanisms": "OAUTHBEARER", **provider.broker_settings})
    return f"127.0.0.1:{node.port()}"


async def test_librdkafka_logs_in_with_client_credentials(
    provider: OpenIdProvider, address: str, logged: Any
) -> None:
    def produce() -> list[object]:
        errors: list[object] = []
        producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": address,
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "OAUTHBEARER",
                "sasl.oauthbearer.method": "oidc",
                "sasl.oauthbearer.client.id": "writer",
                "sasl.oauthbearer.client.secret": provider.clients["writer"],
                "sasl.oauthbearer.token.endpoint.url": provider.token_url,
            }
        )
        producer.produce("orders", b"1", on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT)
        return errors

    assert await asyncio.to_thread(produce) == [None]
    assert {each["principal"] for each in logged("audit.login")} == {"User:writer"}


async def test_the_sdk_logs_in_only_with_a_token_for_this_cluster(
    provider: OpenIdProvider, address: str, logged: Any
) -> None:
    async def connect(audience: str) -> None:
        async with kraft.connect(
            address,
            security_protocol="SASL_PLAINTEXT",
            sasl_mechanism="OAUTHBEARER",
            sasl_oauth_token_provider=partial(provider.token, "admin", audience),
        ) as cluster:
            await cluster.topics()

    await connect("kafka")
    assert {each["principal"] for each in logged("audit.login")} == {"User:admin"}
    with pytest.raises(kraft.SecurityError):
        await connect("billing")
    assert "audience is 'billing'" in logged("audit.login_failed")[0]["reason"]
