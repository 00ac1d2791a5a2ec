"""A running node with TLS listeners: who gets in, under which name, and what the log says of the others."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kraft.credentials.certificates import Validity
from kraft.launch.local_cluster import HOST, reserve_port
from kraft.process import line_budget
from kraft.server.config import ListenerAddress
from kraft.server.node import NodeFailureError
from kraft.server.security.open_listeners import warn_if_reachable, without_login
from kraft.server.security.tls import clients
from kraft.server.security.tls.node_tls import NodeTls
from tests.security.sasl.logins import PLAIN_MODULE, Client, RunningNode, frame, running
from tests.security.tls.conftest import Log
from tests.security.tls.support import (
    TIMEOUT,
    client_identity,
    connected,
    context_of,
    node_identity,
    tls_config,
)

SET = 0
DELETE = 1
APPEND = 2
PROTOCOLS = "SSL:SSL,MAYBE:SSL,LOGIN:SASL_SSL,BOTH:SASL_SSL,OPEN:PLAINTEXT"
LONG_AGO, LATER = (Validity.days(1, datetime.now(UTC) + timedelta(days=days)) for days in (-3, 3))


def settings() -> dict[str, object]:
    names = [each.partition(":")[0] for each in PROTOCOLS.split(",")]
    return {
        "listeners": ",".join(f"{name}://{HOST}:{reserve_port(HOST)}" for name in names),
        "listener.security.protocol.map": PROTOCOLS,
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:CN=([A-Za-z]+)/$1/L",
        "listener.name.maybe.ssl.client.auth": "requested",
        "listener.name.both.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN",
        **{
            f"listener.name.{name}.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_ann="a";'
            for name in ("login", "both")
        },
    }


@pytest.fixture
async def node(tmp_path: Path, log: Log) -> AsyncIterator[RunningNode]:
    async with running(tls_config(tmp_path, settings())) as node:
        yield node


async def is_served(port: int, context: ssl.SSLContext | None, *, logs_in: bool = False) -> bool:
    with contextlib.suppress(ssl.SSLError, ConnectionError, asyncio.IncompleteReadError):
        async with connected(port, context) as streams:
            client = Client(*streams)
            if logs_in:
                await client.log_in("PLAIN", "ann", "a")
            return (await client.call(ApiKey.METADATA, 4, topics=[])).cluster_id is not None
    return False


async def shown_certificate(port: int) -> bytes:
    async with connected(port, context_of(client_identity())) as (_, writer):
        return bytes(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))


async def alter(node: RunningNode, changes: dict[str, object], op: int = SET, broker: str = "1") -> str:
    """The error message, or "" if the change was accepted."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [
        resource.AlterableConfig(name, APPEND if name == "listeners" else op, str(value))
        for name, value in changes.items()
    ]
    client = await node.connect("OPEN")
    response = await client.call(
        ApiKey.INCREMENTAL_ALTER_CONFIGS, 0, resources=[resource(4, broker, configs)]
    )
    # The response to an election waits until the broker has applied the controller's offset.
    await client.call(ApiKey.ELECT_LEADERS, 2, election_type=0, topic_partitions=[], timeout_ms=60_000)
    return response.responses[0].error_message or ""


async def test_a_certificate_names_the_user_unless_sasl_does(node: RunningNode, log: Log) -> None:
    assert await is_served(node.port("SSL"), context_of(client_identity("Alice")))
    assert await is_served(node.port("MAYBE"), context_of(client_identity("bob")))
    assert await is_served(node.port("MAYBE"), context_of())
    assert await is_served(node.port("LOGIN"), context_of(), logs_in=True)
    assert await is_served(node.port("BOTH"), context_of(client_identity("no-rule")), logs_in=True)
    assert [(each["listener"], each["principal"]) for each in log.of("audit.login")] == [
        ("SSL", "User:alice"),
        ("MAYBE", "User:bob"),
        ("LOGIN", "User:ann"),
        ("BOTH", "User:ann"),
    ]
    assert not await is_served(node.port("BOTH"), context_of(), logs_in=True)
    assert not await is_served(node.port("BOTH"), context_of(client_identity()))
    assert any(
        "only with the prefix listener.name.login" in each["reason"] for each in log.of("config.warning")
    )


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_each_refused_client_gets_one_line(
    node: RunningNode, log: Log, version: ssl.TLSVersion
) -> None:
    cases = [
        ("SSL", context_of(), "has no certificate"),
        ("SSL", context_of(client_identity(validity=LONG_AGO)), "has expired"),
        ("SSL", context_of(client_identity(validity=LATER)), "is not valid yet"),
        ("SSL", context_of(client_identity(issuer="other")), "not in the trust store"),
        ("MAYBE", context_of(client_identity(issuer="other")), "not in the trust store"),
        ("SSL", context_of(client_identity("no-rule")), "rules matches CN=no-rule"),
        ("SSL", context_of(client_identity(), trusted="other"), "the broker's certificate"),
        ("SSL", None, "does not use TLS"),
    ]
    for count, (listener, context, reason) in enumerate(cases, 1):
        if context is not None:
            context.maximum_version = version
        assert not await is_served(node.port(listener), context)
        (line,) = (await log.until("audit.login_failed", count))[count - 1 :]
        assert reason in line["reason"]
        assert line["peer"].startswith(f"{HOST}:")


async def test_tls_on_a_plain_port_is_logged_at_a_limited_rate(
    node: RunningNode, log: Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(line_budget, "LINES_PER_PERIOD", 4)
    for ahead in (0, 0, 0, 0, 0, 61):
        node.clock.ahead = ahead
        assert not await is_served(node.port("OPEN"), context_of())
    lines = log.of("connection.bad_frame")
    assert [each.get("omitted") for each in lines] == [None, None, 3]
    assert "uses TLS" in lines[0]["reason"]


async def test_a_resumed_session_does_not_outlive_its_certificate(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    context = context_of(client_identity())
    context.maximum_version = ssl.TLSVersion.TLSv1_2

    def visit(session: ssl.SSLSession | None) -> tuple[ssl.SSLSession | None, bool]:
        """The session, and whether it was resumed and served."""
        plain = socket.create_connection((HOST, node.port("SSL")), TIMEOUT)
        with context.wrap_socket(plain, server_hostname=HOST, session=session) as client:
            try:
                client.sendall(frame(ApiKey.API_VERSIONS, 0))
                is_resumed = bool(client.recv(65_536) and client.session_reused)
                session = client.session
                client.unwrap()
            except OSError:
                return None, False
            return session, is_resumed

    session, _ = await asyncio.to_thread(visit, None)
    assert (await asyncio.to_thread(visit, session))[1]
    monkeypatch.setattr(clients, "time", lambda: 2.0**40)
    assert not (await asyncio.to_thread(visit, session))[1]


async def test_a_dynamic_config_replaces_the_key_store_also_after_a_restart(tmp_path: Path, log: Log) -> None:
    config = tls_config(tmp_path, settings())
    renewed = node_identity()
    (tmp_path / "new.pem").write_text(renewed.pem)
    der = renewed.certificate.public_bytes(serialization.Encoding.DER)
    key = "listener.name.ssl.ssl.keystore.location"
    async with running(config) as node, connected(node.port("SSL"), context_of(client_identity())) as streams:
        first = await shown_certificate(node.port("SSL"))
        assert not await alter(node, {key: tmp_path / "new.pem"})
        await log.until("tls.reloaded")
        assert await shown_certificate(node.port("SSL")) == der
        assert await shown_certificate(node.port("MAYBE")) == first
        assert await Client(*streams).is_served()
    async with running(config) as node:
        assert await shown_certificate(node.port("SSL")) == der
        assert not await alter(node, {key: ""}, DELETE)
        await log.until("tls.reloaded", 3)
        assert await shown_certificate(node.port("SSL")) == first


async def test_a_wrong_dynamic_config_is_refused(node: RunningNode, tmp_path: Path) -> None:
    prefix = "listener.name.ssl."
    for identity, reason in (
        (node_identity("other"), "is not for CN=node"),
        (node_identity(hosts=("localhost",)), f"lacks {HOST}"),
        (node_identity(validity=LONG_AGO), "is valid only from"),
    ):
        (tmp_path / "new.pem").write_text(identity.pem)
        assert reason in await alter(node, {f"{prefix}ssl.keystore.location": tmp_path / "new.pem"})
    for name, value, reason in (
        (f"{prefix}ssl.keystore.location", tmp_path / "none.pem", "No such file"),
        (f"{prefix}ssl.keystore.key", node_identity().key_pem, "stored in the clear"),
        (f"{prefix}ssl.cipher.suites", "AES", "AES is unknown"),
        ("ssl.keystore.location", tmp_path / "node.pem", "per listener"),
    ):
        assert reason in await alter(node, {name: value})
    assert "per broker" in await alter(node, {f"{prefix}ssl.client.auth": "requested"}, broker="")


async def test_an_added_listener_serves_its_protocol_or_nothing(tmp_path: Path, log: Log) -> None:
    config = tls_config(tmp_path, settings())
    port = reserve_port(HOST)
    (own := tmp_path / "own.pem").write_text(node_identity().pem)
    async with running(config) as node:
        added = {"listeners": f"B://{HOST}:{port}", "listener.security.protocol.map": f"{PROTOCOLS},B:SSL"}
        assert not await alter(node, {**added, "listener.name.b.ssl.keystore.location": own})
        await log.until("listener.added")
        assert await is_served(port, context_of(client_identity()))
        assert not await is_served(port, context_of())
        assert not await is_served(port, None)
    own.unlink()
    async with running(config):
        assert "own.pem" in (await log.until("listener.failed"))[0]["reason"]
        assert not await is_served(port, None)


async def test_a_secure_cluster_gets_no_plain_listener_by_a_dynamic_config(tmp_path: Path, log: Log) -> None:
    config = tls_config(tmp_path, settings())
    port = reserve_port(HOST)
    added = {"listeners": f"PLAINTEXT://{HOST}:{port}"}
    async with running(replace(config, requires_tls=True)) as node:
        assert "PLAINTEXT has no TLS, and the cluster is secure" in await alter(node, added)
    async with running(config) as node:  # as an earlier release has stored it
        assert not await alter(node, added)
        await log.until("listener.added")
    async with running(replace(config, requires_tls=True)):
        await log.until("listener.added", 2)
        assert await is_served(port, None)


@pytest.mark.parametrize(
    ("given", "named"),
    [
        ({"listeners": "PLAINTEXT://:1", "node.listener": ":2"}, ["PLAINTEXT://0.0.0.0:1,NODE://0.0.0.0:2"]),
        ({"listeners": "PLAINTEXT://localhost:1"}, []),
        ({"listeners": "SSL://192.0.2.1:1"}, ["SSL://192.0.2.1:1"]),
        (
            {
                "listeners": "PLAINTEXT://192.0.2.1:1",
                "node.listener": None,
                "advertised.node.listener": "127.0.0.1:9093",
            },
            ["PLAINTEXT://192.0.2.1:1,NODE://192.0.2.1:9093"],
        ),
        ({"listeners": "SSL://:1", "node.listener": ":2", "ssl.client.auth": "required"}, []),
        (
            {"listeners": "SASL_SSL://:1,SSL://:3", "sasl.enabled.mechanisms": "SCRAM-SHA-512"},
            ["SSL://0.0.0.0:3"],
        ),
    ],
)
async def test_one_line_names_the_listeners_that_are_open_to_other_machines(
    tmp_path: Path, log: Log, given: dict[str, str], named: list[str]
) -> None:
    config = tls_config(tmp_path, given)
    warn_if_reachable(without_login(config, NodeTls(config)))
    assert [each["listeners"] for each in log.of("listener.open")] == named


async def test_a_starting_node_looks_for_open_listeners(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    examined: list[list[ListenerAddress]] = []
    monkeypatch.setattr("kraft.server.node.warn_if_reachable", examined.append)
    async with running(tls_config(tmp_path, settings())):
        assert [{name for name, _ in listeners} for listeners in examined] == [{"MAYBE", "OPEN"}]


async def test_required_certificates_are_never_waived(tmp_path: Path, log: Log) -> None:
    config = tls_config(tmp_path, settings())
    prefix = "listener.name.maybe.ssl"
    (own := tmp_path / "own.pem").write_text((tmp_path / "ca.pem").read_text())
    async with running(config) as node:
        assert not await alter(
            node, {f"{prefix}.client.auth": "required", f"{prefix}.truststore.location": own}
        )
    own.unlink()
    async with running(config) as node:
        assert not await is_served(node.port("MAYBE"), context_of())
    assert len(log.of("tls.reload_failed")) >= 1


async def test_certificates_cannot_be_demanded_beside_open_pages(tmp_path: Path) -> None:
    listeners = f"SSL://{HOST}:{reserve_port(HOST)},OPEN://{HOST}:{reserve_port(HOST)}"
    async with running(tls_config(tmp_path, {"listeners": listeners})) as node:
        assert "would stay open" in await alter(node, {"listener.name.ssl.ssl.client.auth": "required"})


async def test_a_node_without_its_key_does_not_start(tmp_path: Path) -> None:
    with pytest.raises(
        NodeFailureError, match=r"^listener SSL: ssl\.keystore\.location: SSL needs a certificate"
    ):
        async with running(tls_config(tmp_path, {"ssl.keystore.location": None})):
            pass
