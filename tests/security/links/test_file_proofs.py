"""A node of the image admits on its links whom Kafka admits with the same file, and nobody else.

`KAFKA` has the rule of each kind of listener, from `SslFactory`, `SaslChannelBuilder` and `ChannelBuilders`.
"""

import asyncio
import contextlib
import socket
import ssl
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from confluent_kafka import Producer
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.launch.children import reserve_port
from kraft.server.config import Address, ConfigError, NodeConfig, Setting, build_config
from kraft.server.config.file_proofs import _stretched
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.setting import SettingSource
from kraft.server.config.values import PUBLIC_SECRET
from kraft.server.http_api import FINISH_CALL
from kraft.server.node import Node, NodeFailureError
from kraft.server.transport.client import refusal
from kraft.server.transport.client.client import Peer, PeerOptions
from kraft.server.transport.security import LinkSecurity
from metadata.calls import QUORUM_VOTERS
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from tests.security.links.test_http_logins import STORES, caller
from tests.security.sasl.logins import TIMEOUT, running
from tests.waiting import until

LOGIN = 'PlainLoginModule required username="node" password="hush" user_node="hush" user_ann="a";'


class Caller(NamedTuple):
    has_tls: bool = False
    certificate: str | None = None
    password: str | None = None


CALLERS = [
    Caller(*tls, password)
    for tls in ((False, None), (True, None), (True, "node"))
    for password in (None, "a", "hush")
]
KAFKA = {
    "PLAINTEXT": lambda who: not who.has_tls and not who.password,
    "SSL": lambda who: who.has_tls and not who.password,
    "SSL required": lambda who: bool(who.certificate) and not who.password,
    "SASL_PLAINTEXT": lambda who: not who.has_tls and who.password == "hush",
    "SASL_SSL": lambda who: who.has_tls and who.password == "hush",
}
"""The callers that pass for a node at a listener of Kafka."""


class CallerTls:
    is_optional = False

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context

    def client_context(self) -> ssl.SSLContext:
        return self._context

    server_context = client_context

    def needs_certificate(self) -> bool:
        return False

    def own_name(self) -> str:
        return ""


def config_of(directory: Path, controller: str | None, inner: str, more: dict[str, Any] = {}) -> NodeConfig:  # noqa: B006
    """The only controller of a file with further brokers. Without a controller listener, it has ZooKeeper."""
    own = f"127.0.0.1:{reserve_port()}"
    kinds = {"INNER": inner, "OUTER": "SASL_PLAINTEXT"} | ({"CONTROLLER": controller} if controller else {})
    listeners = f"INNER://127.0.0.1:{reserve_port()},OUTER://127.0.0.1:{reserve_port()}"
    settings = {
        **STORES,
        "node.id": "1",
        "cluster.id": "file",
        "log.dirs": str(directory / "data"),
        "default.replication.factor": "2",
        "listeners": listeners,
        "inter.broker.listener.name": "INNER",
        "listener.security.protocol.map": ",".join(
            f"{name}:{kind.split()[0]}" for name, kind in kinds.items()
        ),
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "node.listener": own,
    }
    if controller:
        settings |= {"controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"1@{own}"}
    for name, kind in kinds.items():
        settings[f"listener.name.{name.lower()}.plain.sasl.jaas.config"] = LOGIN
        settings[f"listener.name.{name.lower()}.ssl.client.auth"] = kind.partition(" ")[2] or "none"
    given = {key: Setting(text, key, SettingSource.KAFKA_VARIABLE) for key, text in (settings | more).items()}
    return build_config(
        given, machine=MachineDefaults(stands_in_for_kafka=True, meets_in_zookeeper=not controller)
    )


async def access(config: NodeConfig, who: Caller, directory: Path) -> tuple[bool, bool]:
    """Whether the caller reaches the controller's handlers, and the broker's."""
    secret = _stretched(who.password.encode()) if who.password else PUBLIC_SECRET
    peer = Peer(2, "file", secret.reveal(), 1, config.network.node_listener)
    tls = CallerTls(caller(directory, who.certificate)) if who.has_tls else None
    peer.configure(replace(PeerOptions(), security=LinkSecurity(tls)))
    undialled = peer.last_error
    peer.start()
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(peer.close)
        await until(lambda: peer.connected or peer.last_error is not undialled, bool)
        if not peer.connected:
            return False, False
        await peer.call(QUORUM_VOTERS, None, timeout=TIMEOUT)
        try:
            await peer.call(FINISH_CALL, None, timeout=TIMEOUT)
        except KafkaError as error:
            return True, error.code is not ErrorCode.UNSUPPORTED_VERSION
        return True, True


@pytest.mark.parametrize(
    ("controller", "inner"),
    [
        *((controller, inner) for controller in ("PLAINTEXT", None) for inner in KAFKA),
        ("SSL", "SASL_PLAINTEXT"),
        ("SSL required", "PLAINTEXT"),
        ("SASL_PLAINTEXT", "SASL_SSL"),
        ("SASL_SSL", "SSL required"),
    ],
)
async def test_each_kind_of_link_needs_what_kafkas_listener_needs(
    controller: str | None, inner: str, tmp_path: Path
) -> None:
    config = config_of(tmp_path, controller, inner)
    async with running(config):
        found = {who: await access(config, who, tmp_path) for who in CALLERS}
    for kind, index in ((controller or inner, 0), (inner, 1)):
        admitted = [who for who in CALLERS if found[who][index]]
        assert admitted
        # Kafka's controllers let a caller change any listener, so their proof counts for the brokers too.
        kinds = [kind] if controller in {None, "PLAINTEXT", "SSL"} else [controller]
        for who in admitted:
            is_enough = [any(KAFKA[each](less) for less in weaker(who)) for each in kinds]
            assert all(is_enough), (kind, who)
            assert who.has_tls or "SSL" not in kind, (kind, who)
    assert any(found[who][0] for who in CALLERS if KAFKA[controller or inner](who))
    assert ("NOT AUTHENTICATED" in "".join(config.warnings)) is (
        (controller or inner) in {"PLAINTEXT", "SSL"}
    )


def weaker(who: Caller) -> list[Caller]:
    """The callers that this one could also be, by leaving out what it has."""
    return [
        each
        for each in CALLERS
        if each.certificate in {None, who.certificate} and each.password in {None, who.password}
    ]


async def test_with_an_authorizer_a_certificate_needs_the_permission_of_a_node(tmp_path: Path) -> None:
    acls = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:CN=other"}
    config = config_of(tmp_path, "SSL required", "SSL required", acls)
    async with running(config):  # although the node's own certificate has no permission
        assert await access(config, Caller(True, "other"), tmp_path) == (True, True)
        assert await access(config, Caller(True, "ann"), tmp_path) == (False, False)


@pytest.mark.parametrize(
    ("controller", "inner", "more"),
    [
        ("SSL", "SSL required", {}),
        ("PLAINTEXT", "SASL_SSL", {"sasl.mechanism.inter.broker.protocol": "GSSAPI"}),
        ("PLAINTEXT", "SASL_SSL", {"authorizer.class.name": STANDARD_AUTHORIZER}),
    ],
)
def test_a_proof_that_nodes_cannot_give_needs_a_secret(
    controller: str, inner: str, more: dict[str, str], tmp_path: Path
) -> None:
    more = more | {"controller.quorum.voters": "1@a:9093,2@b:9093"}
    with pytest.raises(ConfigError, match=r"cluster\.secret: not set") as raised:
        config_of(tmp_path, controller, inner, more)
    assert len(raised.value.mistakes) == 1
    proofs = config_of(
        tmp_path, controller, inner, more | {"cluster.secret": "0123456789abcdef"}
    ).cluster.proofs
    assert controller == "SSL" or (proofs and proofs.between_brokers.tls_listener == "INNER")


@pytest.mark.parametrize("mechanism", ["GSSAPI", "OAUTHBEARER"])
def test_the_password_of_another_mechanism_is_no_proof(mechanism: str, tmp_path: Path) -> None:
    (jaas := tmp_path / "jaas.conf").write_text(f"KafkaServer {{ {LOGIN} }};")
    more = {"java.security.auth.login.config": str(jaas), "sasl.mechanism.inter.broker.protocol": mechanism}
    with pytest.raises(ConfigError, match=r"cluster\.secret: not set"):
        config_of(tmp_path, None, "SASL_PLAINTEXT", more)


@pytest.mark.parametrize("inner", ["SSL required", "SASL_SSL"])
async def test_brokers_replicate_by_their_own_proof_beside_an_open_controller(
    inner: str, tmp_path: Path
) -> None:
    both = {"min.insync.replicas": "2"}
    first = config_of(tmp_path / "first", "PLAINTEXT", inner, both)
    voters = f"1@{first.network.node_listener}"
    broker = {"node.id": "2", "process.roles": "broker", "controller.quorum.voters": voters}
    second = config_of(tmp_path / "second", "PLAINTEXT", inner, both | broker)
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "ann",
        "sasl.password": "a",
    }
    outcomes: list[object] = []
    async with running(first), running(second):
        producer = Producer({"bootstrap.servers": str(dict(second.network.listeners)["OUTER"]), **login})
        producer.produce("orders", b"1", on_delivery=lambda error, _: outcomes.append(error))
        await asyncio.to_thread(producer.flush, TIMEOUT)
    assert outcomes == [None]


async def test_controllers_with_certificates_meet_before_they_have_acls(tmp_path: Path) -> None:
    first, second = (f"127.0.0.1:{reserve_port()}" for _ in range(2))
    shared = {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "allow.everyone.if.no.acl.found": "true",
        "controller.quorum.voters": f"1@{first},2@{second}",
    }
    configs = [
        config_of(
            tmp_path / node_id,
            "SSL required",
            "SSL required",
            shared | {"node.id": node_id, "node.listener": own},
        )
        for node_id, own in (("1", first), ("2", second))
    ]
    async with contextlib.AsyncExitStack() as stack:
        starting = asyncio.create_task(stack.enter_async_context(running(configs[0])))
        await until(lambda: is_listening(configs[0].network.node_listener), bool)
        assert await access(configs[0], Caller(True, "ann"), tmp_path) == (False, False)
        await stack.enter_async_context(running(configs[1]))
        await starting


def is_listening(address: Address) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(refusal, "CHECK_INTERVAL", 0.02)
    monkeypatch.setattr(refusal, "PATIENCE", 0.1)


@pytest.mark.usefixtures("impatient")
async def test_a_refused_node_exits_only_if_it_was_never_admitted(tmp_path: Path) -> None:
    right = {"cluster.secret": "0123456789abcdef"}
    first = config_of(tmp_path / "first", "PLAINTEXT", "PLAINTEXT", right)
    broker = {
        "node.id": "2",
        "process.roles": "broker",
        "controller.quorum.voters": f"1@{first.network.node_listener}",
    }
    second = partial(config_of, tmp_path / "second", "PLAINTEXT", "PLAINTEXT")
    async with running(first):
        with pytest.raises(NodeFailureError, match=r"refuse this new node: .*KAFKA_CLUSTER_SECRET"):
            await Node(second(broker), lambda _: None).run()
        async with running(second(broker | right)):
            pass
        member = Node(second(broker), lambda _: None)
        trying = asyncio.create_task(member.run())
        ended, _ = await asyncio.wait([trying], timeout=10 * refusal.PATIENCE)
        member.stop()
        await trying
    assert not ended
