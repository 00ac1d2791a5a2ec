"""Kafka's admin clients on a controller's port (KIP-919): what they get, and who is refused."""

import asyncio
import contextlib
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import request_class
from kraft.launch.local_cluster import HOST, reserve_port
from kraft.server.admin_clients import connections
from kraft.server.admin_clients.admission import AdminCaller, Admission
from kraft.server.config import NodeConfig
from kraft.server.security.tls.node_tls import NodeTls
from metadata.image import EMPTY_IMAGE, BrokerImage, BrokerState
from metadata.records import Endpoint, PeerEndpoint, SecuredListener
from tests.security.links.test_http_logins import ACLS, STORES, WITHOUT_SASL, caller, get, logged
from tests.security.sasl.logins import (
    SHA_256,
    TIMEOUT,
    Client,
    RefusedError,
    RunningNode,
    frame,
    node_config,
    running,
)

OPEN = {**WITHOUT_SASL, "listener.security.protocol.map": "LOGIN:PLAINTEXT,OPEN:PLAINTEXT"}
CONTROLLER = {**WITHOUT_SASL, "process.roles": "controller", "listeners": None}
TLS = {
    **STORES,
    "listener.security.protocol.map": "LOGIN:SASL_SSL,OPEN:PLAINTEXT,NODE:SSL",
}
CERTIFICATES = "listener.name.node.ssl.client.auth"
DENIED = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
BROKER = 4
LOGGER = 8

Start = Callable[[dict[str, Any]], Awaitable[RunningNode]]


@pytest.fixture
async def start(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Start]:
    monkeypatch.setattr(connections, "CATCH_UP_TIMEOUT", TIMEOUT)
    caplog.set_level(logging.INFO, "kraft")
    async with contextlib.AsyncExitStack() as stack:
        yield lambda settings: stack.enter_async_context(running(node_config(tmp_path, settings)))
    assert [each for each in caplog.get_records("call") if each.levelno >= logging.ERROR] == []


async def connect(node: RunningNode, tls: ssl.SSLContext | None = None) -> Client:
    client = Client(*await asyncio.open_connection(*node.config.network.node_listener, ssl=tls))
    node.clients.append(client)
    return client


async def controllers(client: Client) -> Any:
    return await client.call(ApiKey.DESCRIBE_CLUSTER, 2, endpoint_type=2)


async def is_refused(client: Client, request: bytes = frame(ApiKey.API_VERSIONS, 0)) -> bool:
    """Whether the connection closes without a byte."""
    client.writer.write(request)
    return await client.rest() == b""


def set_config(name: str, value: str, broker: str = "") -> dict[str, Any]:
    resource = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS).AlterConfigsResource
    return {"resources": [resource(BROKER, broker, [resource.AlterableConfig(name, 0, value)])]}


def refusals(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [str(each).partition("is refused: ")[2] for each in logged(caplog, "peer.refused", "reason")]


@pytest.mark.parametrize("settings", [OPEN, CONTROLLER], ids=["both roles", "only controller"])
async def test_an_open_controller_serves_every_request_that_it_lists(
    start: Start, settings: dict[str, Any]
) -> None:
    node = await start(settings)
    client = await connect(node)
    table = await client.call(ApiKey.API_VERSIONS, 4, client_software_name="a", client_software_version="1")
    assert "group.version" in {each.name for each in table.finalized_features}
    listed = {ApiKey(each.api_key): each.max_version for each in table.api_keys}
    assert {ApiKey.ADD_RAFT_VOTER, ApiKey.DESCRIBE_QUORUM, ApiKey.UPDATE_FEATURES} <= listed.keys()
    for key in listed.keys() - {ApiKey.API_VERSIONS, ApiKey.INCREMENTAL_ALTER_CONFIGS}:
        values = {"broker_id": 99} if key is ApiKey.UNREGISTER_BROKER else {}
        response = await client.call(key, listed[key], **values)
        assert getattr(response, "error_code", 0) != ErrorCode.UNKNOWN_SERVER_ERROR, key

    found = await controllers(client)
    assert (found.error_code, found.endpoint_type, found.controller_id) == (0, 2, 1)
    assert [(each.host, each.port) for each in found.brokers] == [node.config.network.node_listener]
    for kind, code in ((1, ErrorCode.MISMATCHED_ENDPOINT_TYPE), (3, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE)):
        assert (await client.call(ApiKey.DESCRIBE_CLUSTER, 2, endpoint_type=kind)).error_code == code
    resource = request_class(ApiKey.DESCRIBE_CONFIGS).DescribeConfigsResource
    asked = [resource(BROKER, "1", ["node.id"]), resource(LOGGER, "1", ["root"])]
    described = await client.call(ApiKey.DESCRIBE_CONFIGS, 4, resources=asked)
    assert [each.configs[0].value for each in described.results] == ["1", "INFO"]
    assert await is_refused(client, frame(ApiKey.METADATA, 4, topics=[]))
    assert await get(node) == 200


async def test_a_first_user_closes_an_open_port(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    node = await start(OPEN)
    client = await connect(node)
    changed = await client.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, **set_config("max.connections", "99"))
    assert changed.responses[0].error_code == 0
    await node.set_password(SHA_256, "ann", "a")
    assert await is_refused(client)
    assert await is_refused(await connect(node))
    assert refusals(caplog)[0].startswith("the cluster is secured, and this node has no authorizer")


async def test_no_config_changes_before_a_broker_has_registered(start: Start) -> None:
    client = await connect(await start(CONTROLLER))
    change = frame(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, **set_config("max.connections", "1"))
    assert await is_refused(client, change)


async def test_a_controller_without_a_quorum_cannot_know_the_acls(
    start: Start, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "CATCH_UP_TIMEOUT", 0.05)
    own = f"{HOST}:{reserve_port()}"
    voters = {"controller.quorum.voters": f"1@{own},2@{HOST}:{reserve_port()}", "node.listener": own}
    assert await is_refused(await connect(await start(CONTROLLER | voters)))
    assert "has not caught up" in refusals(caplog)[0]


async def test_logins_and_acls_decide_under_tls(
    start: Start, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = await start(TLS | ACLS)
    tls = caller(tmp_path)
    assert await is_refused(await connect(node))
    assert refusals(caplog)[0].startswith("node.listener needs TLS")
    assert await is_refused(await connect(node, tls), frame(ApiKey.DESCRIBE_QUORUM, 0))
    with pytest.raises(RefusedError):
        await (await connect(node, tls)).log_in("PLAIN", "ann", "wrong")

    await node.set_password(SHA_256, "eve", "e")
    await (ann := await connect(node, tls)).log_in("PLAIN", "ann", "a")
    await (eve := await connect(node, tls)).log_in(SHA_256, "eve", "e")
    assert (await controllers(eve)).error_code == DENIED
    for key in (ApiKey.DESCRIBE_QUORUM, ApiKey.REMOVE_RAFT_VOTER, ApiKey.UPDATE_FEATURES):
        assert (await eve.call(key, 0)).error_code == DENIED
    changed = await eve.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, **set_config("max.connections", "1"))
    assert changed.responses[0].error_code == DENIED
    assert set(logged(caplog, "audit.denied", "listener")) == {"NODE"}

    literal = 3
    allow = 3
    acl = (ResourceType.CLUSTER, CLUSTER_NAME, literal, "User:eve", "*", AclOperation.ALTER, allow)
    await ann.call(ApiKey.CREATE_ACLS, 2, creations=[request_class(ApiKey.CREATE_ACLS).AclCreation(*acl)])
    assert (await controllers(eve)).controller_id == 1
    await node.set_password(SHA_256, "eve", None)
    assert await eve.rest() == b""


async def test_a_certificate_is_a_login(start: Start, tmp_path: Path) -> None:
    node = await start(TLS | ACLS | {CERTIFICATES: "required", "super.users": "User:CN=ann"})
    assert await is_refused(await connect(node, caller(tmp_path)))
    assert (await controllers(await connect(node, caller(tmp_path, "bob")))).error_code == DENIED
    assert (await controllers(await connect(node, caller(tmp_path, "ann")))).error_code == 0


async def test_strangers_do_not_displace_a_user(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 2)
    node = await start(ACLS)
    await (ann := await connect(node)).log_in("PLAIN", "ann", "a")
    await (first := await connect(node)).call(ApiKey.API_VERSIONS, 0)
    await (await connect(node)).call(ApiKey.API_VERSIONS, 0)
    assert await first.rest() == b""
    assert (await controllers(ann)).error_code == 0
    assert await is_refused(ann, (connections.LIMITS.max_frame + 1).to_bytes(4))


def admission(directory: Path, settings: dict[str, Any]) -> Admission:
    config: NodeConfig = node_config(directory, settings)
    return Admission(config, NodeTls(config))


def broker(host: str, protocol: str = "") -> BrokerImage:
    endpoints = (Endpoint("A", host, 9092),)
    secured = (SecuredListener("A", protocol),) if protocol else ()
    state = BrokerState.FENCED
    return BrokerImage(2, 0, UUID(int=1), endpoints, PeerEndpoint(host, 9093), None, state, (), (), secured)


SCRAM = {"sasl.enabled.mechanisms": SHA_256}


@pytest.mark.parametrize(
    ("settings", "registered", "reason"),
    [
        (CONTROLLER, broker("b"), None),
        (CONTROLLER | {"controller.admin.enable": "false"}, broker("b"), "controller.admin.enable is false"),
        (CONTROLLER, broker("b", "SASL_PLAINTEXT"), "the cluster is secured"),
        (CONTROLLER, broker("b", "SSL"), "the cluster is secured"),
        (CONTROLLER, broker("localhost"), "the brokers serve only their own machine"),
        (OPEN, broker("b"), "the brokers serve only their own machine"),
        ({}, broker("b"), "the cluster is secured"),
        (CONTROLLER | ACLS, broker("b"), "this node has an authorizer, and no way to log in"),
        (OPEN | ACLS | SCRAM, broker("b"), "this node has an authorizer, and no way to log in"),
        (CONTROLLER | ACLS | SCRAM, broker("b", "SASL_PLAINTEXT"), None),
        (CONTROLLER | ACLS | SCRAM, broker("b", "SASL_SSL"), "the brokers have TLS"),
    ],
)
def test_a_plain_client_from_another_machine(
    tmp_path: Path, settings: dict[str, Any], registered: BrokerImage, reason: str | None
) -> None:
    image = replace(EMPTY_IMAGE, brokers={2: registered})
    refusal = admission(tmp_path, settings).refusal(AdminCaller("192.0.2.1"), image)
    assert (refusal and refusal[: len(reason or "")]) == reason


def test_a_login_that_needs_a_certificate_is_not_offered_without(tmp_path: Path) -> None:
    both = TLS | ACLS | {"listener.name.login.ssl.client.auth": "required"}
    assert admission(tmp_path, both).logins is None
    logins = admission(
        tmp_path, both | {"listener.name.node.sasl.enabled.mechanisms": f"PLAIN,{SHA_256}"}
    ).logins
    assert logins is not None
    assert list(logins.mechanisms) == [SHA_256]


async def test_cordons_only_shrink_through_a_controller(start: Start, tmp_path: Path) -> None:
    first = f"{tmp_path}/first"
    second = f"{tmp_path}/second"
    node = await start(OPEN | {"log.dirs": f"{first},{second}"})

    async def cordon(client: Client, value: str) -> int:
        change = set_config("cordoned.log.dirs", value, broker="1")
        return (await client.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, **change)).responses[0].error_code

    controller = await connect(node)
    assert await cordon(controller, first) == ErrorCode.INVALID_CONFIG
    assert await cordon(await node.connect("OPEN"), f"{first},{second}") == ErrorCode.NONE
    assert await cordon(controller, first) == ErrorCode.NONE
