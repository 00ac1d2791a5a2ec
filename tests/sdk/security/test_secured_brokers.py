"""TLS and SASL against the listeners of Apache Kafka."""

import asyncio
import os
import ssl
import time
from pathlib import Path

import pytest
import uvloop
from aiokafka.abc import AbstractTokenProvider

import kraft
from kafkawire.apis import ApiKey
from kafkawire.frequent.fetch_request import FetchPartition, FetchRequest
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.connections import DisconnectedError
from tests.sdk.security.jwt import jwt
from tests.sdk.servers.apache import (
    FORBIDDEN,
    ODD_PASSWORD,
    ODD_USER,
    PASSWORD,
    PROTOCOLS,
    SESSION_SECONDS,
    USER,
)
from tests.sdk.servers.certificates import KEY_PASSWORD

pytestmark = pytest.mark.apache

LOGIN = {"sasl_username": USER, "sasl_password": PASSWORD}
SCRAM = {**LOGIN, "sasl_mechanism": "SCRAM-SHA-256"}


def token() -> str:
    return jwt(time.time() + 3600)


class Provider(AbstractTokenProvider):
    async def token(self) -> str:
        return token()

    def extensions(self) -> dict[str, str]:
        return {"pool": "first"}


@pytest.fixture
def connect(apache_kafka, monkeypatch: pytest.MonkeyPatch):
    """Connects to a listener. The working directory has the certificates."""

    def connect(listener: str, settings, host: str = "127.0.0.1") -> kraft.Client:
        address = apache_kafka.addresses[listener].replace("127.0.0.1", host)
        return kraft.connect(
            address, **{"security_protocol": PROTOCOLS[listener], "ssl_cafile": "ca.pem", **settings}
        )

    monkeypatch.chdir(apache_kafka.certificates)
    return connect


async def round_trip(client: kraft.Client, name: str) -> None:
    values = [b"small", os.urandom(900_000)]
    async with asyncio.timeout(60), client as k:
        topic = k.topic(name)
        await topic.create(partitions=1)
        await topic.send_many(values)
        async with topic.read(group=name) as records:
            assert [(await anext(records)).value for _ in values] == values


@pytest.mark.parametrize(
    ("listener", "settings"),
    [
        ("SSL", {}),
        ("MUTUAL", {"ssl_certfile": "client.pem", "ssl_keyfile": "client.key"}),
        ("MUTUAL", {"ssl_keystore_location": "client.p12", "ssl_keystore_password": KEY_PASSWORD}),
        ("SASL_PLAINTEXT", LOGIN),
        ("SASL_PLAINTEXT", {**SCRAM, "sasl_username": ODD_USER, "sasl_password": ODD_PASSWORD}),
        ("SASL_SSL", LOGIN),
        ("SASL_SSL", SCRAM),
        ("SASL_SSL", {**LOGIN, "sasl_mechanism": "SCRAM-SHA-512"}),
        ("SASL_SSL", {"sasl_oauth_token_provider": token}),
        ("SASL_SSL", {"sasl_oauth_token_provider": Provider()}),
        ("SASL_SSL", {"oauth_cb": lambda config: (token(), time.time() + 3600)}),
    ],
)
async def test_records_pass_a_secured_listener(connect, name: str, listener: str, settings) -> None:
    await round_trip(connect(listener, settings), name)


def test_a_context_of_the_user_works_on_uvloop(connect, name: str) -> None:
    settings = {**SCRAM, "ssl_cafile": None, "ssl_context": ssl.create_default_context(cafile="ca.pem")}
    uvloop.run(round_trip(connect("SASL_SSL", settings), name))


async def test_the_properties_file_of_a_java_client_works(apache_kafka, name: str, tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text(f"""
        bootstrap.servers={apache_kafka.addresses["SASL_SSL"]}
        security.protocol=SASL_SSL
        sasl.mechanism=SCRAM-SHA-512
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\
            username="{USER}" \\
            password="{PASSWORD}";
        ssl.truststore.type=PKCS12
        ssl.truststore.location={apache_kafka.certificates}/ca.p12
        ssl.truststore.password={KEY_PASSWORD}
    """)
    await round_trip(kraft.connect(file), name)


async def test_the_host_name_is_verified_unless_that_is_turned_off(connect) -> None:
    with pytest.raises(kraft.SecurityError, match="not valid for 'localhost'"):
        await connect("SSL", {}, "localhost")
    async with connect("SSL", {"ssl.endpoint.identification.algorithm": ""}, "localhost") as k:
        await k.topics()


ALERT_OR_RESET = (kraft.SecurityError, kraft.UnreachableError)
"""The broker closes with unread bytes, so a reset may overtake its TLS alert."""


@pytest.mark.parametrize(
    ("listener", "settings", "error", "message"),
    [
        ("SSL", {"ssl_cafile": "other-ca.pem"}, kraft.SecurityError, "ssl_truststore_location"),
        ("SSL", {"ssl_cafile": None}, kraft.SecurityError, "not trusted"),
        ("MUTUAL", {}, ALERT_OR_RESET, "client certificate"),
        ("MUTUAL", {"ssl_certfile": "stranger-with-key.pem"}, ALERT_OR_RESET, "client certificate"),
        ("SASL_SSL", {**LOGIN, "sasl_password": "wrong"}, kraft.SecurityError, "refused the PLAIN login"),
        ("SASL_SSL", {**SCRAM, "sasl_password": "wrong"}, kraft.SecurityError, "Check the credentials"),
        ("SASL_SSL", {**SCRAM, "sasl_username": "nobody"}, kraft.SecurityError, "Check the credentials"),
        ("SASL_SSL", {"sasl_oauth_token_provider": lambda: jwt(1)}, kraft.SecurityError, "invalid_token"),
        ("SASL_SSL", {"sasl_oauth_token_provider": lambda: 1 / 0}, kraft.SecurityError, "ZeroDivision"),
        ("EXPIRING", {"sasl_oauth_token_provider": token}, kraft.SecurityError, "PLAIN, SCRAM-SHA-256"),
        ("SSL", {**LOGIN, "security_protocol": "SASL_SSL"}, kraft.SecurityError, "does not use SASL"),
        ("PLAINTEXT", {"security_protocol": "SSL"}, kraft.UnreachableError, "uses TLS"),
        ("SSL", {"security_protocol": "PLAINTEXT"}, kraft.UnreachableError, "security_protocol"),
        ("SASL_SSL", {"security_protocol": "SSL"}, kraft.UnreachableError, "security_protocol"),
    ],
)
async def test_a_refusal_is_explained_and_leaves_no_task(connect, listener, settings, error, message) -> None:
    with pytest.raises(error, match=message):
        await connect(listener, settings)
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def session_ends(client: kraft.Client, topic: str) -> None:
    """Return when the broker has closed a connection that opens now and never re-authenticates."""
    long_poll = FetchRequest(-1, 100, 1, 1, 0, 0, -1, [FetchPartition(topic, 0, -1, 0, -1, -1, 1)], [], "")
    async with client as k:
        connection = await k.runtime.cluster.connection(1)
        connection._session = None
        with pytest.raises(DisconnectedError):  # noqa: PT012
            async with asyncio.timeout(60):
                while True:
                    await connection.send(ApiKey.FETCH, long_poll, 12)


@pytest.mark.parametrize(
    ("listener", "settings"),
    [
        ("EXPIRING", LOGIN),
        ("EXPIRING", SCRAM),
        ("SASL_SSL", {"sasl_oauth_token_provider": lambda: jwt(time.time() + 2 * SESSION_SECONDS)}),
    ],
)
async def test_a_connection_outlives_its_sessions_and_keeps_the_order(
    connect, name, listener, settings
) -> None:
    async with connect(listener, settings) as k:
        connection = await k.runtime.cluster.connection(1)
        await k.topic(name).create()
        for _ in range(2):
            await session_ends(connect(listener, settings), name)
            futures = [connection.send(ApiKey.METADATA, MetadataRequest(())) for _ in range(5)]
            answered = []
            for future in futures:
                future.add_done_callback(answered.append)
            await asyncio.gather(*futures)
            assert answered == futures
        assert connection.is_open


async def test_a_stream_of_records_survives_re_authentications(connect, name: str) -> None:
    async with connect("EXPIRING", SCRAM) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=1)
        async with asyncio.timeout(60), topic.read(group=name) as records:
            sent = 0
            until = time.monotonic() + 2 * SESSION_SECONDS
            while time.monotonic() < until:
                await topic.send(sent)
                assert (await anext(records)).value == sent
                sent += 1
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def test_a_task_keeps_its_lock_when_its_worker_moves_to_new_connections(connect, name: str) -> None:
    runs = []

    async def work(task) -> None:
        runs.append(task)
        for _ in range(3):
            await session_ends(connect("EXPIRING", LOGIN), name + ".idle")

    async with connect("EXPIRING", LOGIN) as k:
        if not (await k.runtime.cluster.connection(1)).features.get("share.version"):
            pytest.skip("the broker lacks share groups")
        topic = k.topic(name)
        await k.topic(name + ".idle").create(partitions=1)
        await topic.create(partitions=1)
        await topic.send(b"task")
        async with topic.queue(name) as queue:
            await queue.handle(work, concurrency=2, until_end=True)
    assert [(task.outcome, task.is_lost) for task in runs] == [("accepted", False)]
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.mark.parametrize("group", [False, True])
async def test_revoked_credentials_reach_sender_and_reader(connect, name: str, group: bool) -> None:
    lifetime = 2 * SESSION_SECONDS
    async with connect("SASL_SSL", {"sasl_oauth_token_provider": lambda: jwt(time.time() + lifetime)}) as k:
        topic = k.topic(name)
        await topic.create(partitions=1)
        await topic.send(b"first")
        async with asyncio.timeout(30):
            with pytest.raises(kraft.SecurityError):  # noqa: PT012
                async with topic.read(group=name if group else None) as records:
                    async for _ in records:
                        lifetime = -60
            with pytest.raises(kraft.SecurityError):  # noqa: PT012
                while True:
                    await topic.send(b"more")
            with pytest.raises(kraft.SecurityError):
                async with k.transaction() as tx:
                    await tx.send(topic, b"more")
    assert asyncio.all_tasks() == {asyncio.current_task()}


async def test_a_denial_by_an_acl_is_explained(connect, name: str) -> None:
    async def read(topic, **options) -> None:
        async with topic.read(**options) as records:
            await anext(records)

    async def transact() -> None:
        async with k.transaction() as tx:
            await tx.send(allowed, b"a")

    async with asyncio.timeout(60), connect("SASL_SSL", {**LOGIN, "transactional_id": FORBIDDEN}) as k:
        allowed = k.topic(name)
        forbidden = k.topic(FORBIDDEN)
        await allowed.create()
        for resource, attempt in (
            ("TOPIC", forbidden.partitions),
            ("TOPIC", lambda: forbidden.send(b"a")),
            ("TOPIC", lambda: read(forbidden)),
            ("TOPIC", lambda: read(forbidden, group=name)),
            ("GROUP", lambda: read(allowed, group=FORBIDDEN)),
            ("TRANSACTIONAL_ID", transact),
        ):
            with pytest.raises(kraft.SecurityError, match="ACL") as raised:
                await attempt()
            assert raised.value.code.name == f"{resource}_AUTHORIZATION_FAILED"
        await allowed.send(b"a")
