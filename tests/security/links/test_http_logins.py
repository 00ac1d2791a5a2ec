"""Who gets `/status` and `/metrics`, from a broker and from a node that is only a controller."""

import asyncio
import base64
import contextlib
import json
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import aiohttp
import jwt
import pytest

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kraft.credentials.certificates import Validity, issue_client, issue_node, make_authority
from kraft.credentials.initial_users import initial_user, write_initial_users
from kraft.launch.children import reserve_port
from kraft.server.node import Node
from kraft.server.security import http_logins
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from tests.security.sasl.logins import SHA_256, TIMEOUT, RunningNode, ShiftedClock, node_config, running
from tests.waiting import until

VALID = Validity.days(30)
AUTHORITY = make_authority("ours", VALID)
NODE = issue_node(AUTHORITY, "node", ["127.0.0.1"], VALID)
SIGNING_KEY = jwt.Key.load(NODE.key, "ES256")
STORES = {
    "ssl.keystore.key": NODE.key_pem,
    "ssl.keystore.certificate.chain": NODE.certificate_pem,
    "ssl.truststore.certificates": AUTHORITY.certificate_pem,
}
ACLS = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ann;User:ANONYMOUS"}
WITHOUT_SASL = dict.fromkeys(("sasl.enabled.mechanisms", "listener.name.login.plain.sasl.jaas.config"))

Start = Callable[[dict[str, Any]], Awaitable[RunningNode]]


@pytest.fixture
async def start(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[Start]:
    caplog.set_level(logging.INFO, "kraft")
    async with contextlib.AsyncExitStack() as stack:
        yield lambda settings: stack.enter_async_context(running(node_config(tmp_path, settings)))
    assert [each for each in caplog.get_records("call") if each.levelno >= logging.ERROR] == []


def logged(caplog: pytest.LogCaptureFixture, name: str, field: str) -> list[str | None]:
    return [vars(each)["kraft_fields"].get(field) for each in caplog.records if each.getMessage() == name]


def basic(user: str, password: str) -> str:
    return f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"


async def get(
    node: RunningNode, header: str = "", path: str = "/status", tls: ssl.SSLContext | None = None
) -> int:
    url = f"{'https' if tls else 'http'}://{node.config.network.node_listener}{path}"
    headers = {"Authorization": header} if header else {}
    async with aiohttp.ClientSession() as http, http.get(url, headers=headers, ssl=tls or True) as response:
        assert ("WWW-Authenticate" in response.headers) == (response.status == 401)
        return response.status


async def becomes(status: int, node: RunningNode, header: str) -> None:
    """A change reaches a node's image a moment after its response."""
    await until(lambda: get(node, header), lambda seen: seen == status)


def caller(directory: Path, name: str | None = None) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=AUTHORITY.certificate_pem)
    if name is not None:
        (directory / "caller.pem").write_text(issue_client(AUTHORITY, name, VALID).pem)
        context.load_cert_chain(directory / "caller.pem")
    return context


async def test_a_caller_needs_a_login_and_describe_on_the_cluster(
    start: Start, caplog: pytest.LogCaptureFixture
) -> None:
    node = await start(ACLS)
    for path in ("/status", "/metrics"):
        headers = ("", basic("ann", "wrong"), basic("bob", "b"), basic("ann", "a"))
        assert [await get(node, each, path) for each in headers] == [401, 401, 403, 200]
    assert await get(node, path="/health") == 200
    assert logged(caplog, "audit.denied", "request") == ["GET /status", "GET /metrics"]
    assert logged(caplog, "audit.login_failed", "user") == [None, "ann"] * 2

    literal = 3
    allow = 3
    acl = (ResourceType.CLUSTER, CLUSTER_NAME, literal, "User:bob", "*", AclOperation.DESCRIBE, allow)
    creation = request_class(ApiKey.CREATE_ACLS).AclCreation(*acl)
    await (await node.connect("OPEN")).call(ApiKey.CREATE_ACLS, 2, creations=[creation])
    await becomes(200, node, basic("bob", "b"))


async def test_bad_headers_are_refused_and_not_logged(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    node = await start({})
    no_colon, not_text = (f"Basic {base64.b64encode(each).decode()}" for each in (b"hush", b"\xff:hush"))
    for header in ("hush", "Basic", "Basic hush!", no_colon, not_text, "Bearer hush", "Digest hush é"):
        assert await get(node, header) == 401
    assert await get(node, basic("ann", "")) == await get(node, basic("", "")) == 401
    assert "hush" not in str([vars(each) for each in caplog.records])
    assert await get(node, basic("bob", "b").replace("Basic", "bASIC")) == 200


async def test_a_login_is_remembered_until_the_password_changes(
    start: Start, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await start({})
    first = basic("eve", "pass:wörd")
    second = basic("eve", "second")
    await node.set_password(SHA_256, "eve", "pass:wörd")
    await becomes(200, node, first)
    assert [await get(node, first) for _ in range(3)] == [200] * 3
    assert logged(caplog, "audit.login", "principal") == ["User:eve"]

    monkeypatch.setattr(http_logins, "MAX_REMEMBERED", 1)
    assert [await get(node, each) for each in (basic("ann", "a"), first)] == [200, 200]
    assert logged(caplog, "audit.login", "principal") == ["User:eve", "User:ann", "User:eve"]

    await node.set_password(SHA_256, "eve", "second")
    await becomes(401, node, first)
    assert await get(node, second) == 200
    await node.set_password(SHA_256, "eve", None)
    await becomes(401, node, second)


async def test_a_token_is_a_login_until_it_expires(start: Start, tmp_path: Path) -> None:
    key = jwt.algorithms.ECAlgorithm.to_jwk(NODE.key.public_key(), as_dict=True)
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [key | {"kid": "k"}]}))
    provider = {
        "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{tmp_path}/keys.json",
        "sasl.oauthbearer.expected.issuer": "issuer",
        "sasl.oauthbearer.expected.audience": "kafka",
    }
    node = await start(ACLS | provider)
    now = node.clock.wall_ms() // 1000

    def bearer(user: str, audience: str = "kafka") -> str:
        claims = {"sub": user, "iss": "issuer", "aud": audience, "iat": now, "exp": now + 600}
        return f"Bearer {jwt.encode(claims, SIGNING_KEY, 'ES256', {'kid': 'k'})}"

    token = bearer("ann")
    await becomes(200, node, token)
    assert [await get(node, each) for each in (bearer("bob"), bearer("ann", "other"))] == [403, 401]
    node.clock.wall_ahead_ms = 700_000
    assert await get(node, token) == 401


async def test_an_address_that_waits_for_its_refusals_learns_nothing(
    start: Start, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A remembered login must not confirm a guess while the guesser's other tries are delayed."""
    node = await start({"connection.failed.authentication.delay.ms": "600000"})
    assert await get(node, basic("ann", "a")) == 200
    monkeypatch.setattr(http_logins, "MAX_PER_ADDRESS", 2)
    guesses = [asyncio.create_task(get(node, basic("ann", f"guess {number}"))) for number in range(5)]
    for number, answered in enumerate(asyncio.as_completed(guesses, timeout=TIMEOUT), 1):
        assert await answered == 429
        if number == 3:
            break
    assert await get(node, basic("ann", "a")) == 429
    assert await get(node, path="/health") == 200
    assert [each.cancel() for each in guesses].count(True) == 2
    await asyncio.wait(guesses)


async def test_a_flood_of_checks_spares_remembered_logins(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await start({})
    assert await get(node, basic("ann", "a")) == 200
    monkeypatch.setattr(http_logins, "MAX_CHECKS", 0)
    assert [await get(node, each) for each in (basic("bob", "b"), basic("ann", "a"))] == [429, 200]


async def test_a_controller_takes_stored_users_and_certificates(start: Start, tmp_path: Path) -> None:
    write_initial_users(tmp_path, [initial_user("ann", "a")])
    own = {
        "process.roles": "controller",
        "listeners": None,
        "listener.security.protocol.map": "NODE:SSL",
        "ssl.client.auth": "requested",
        "ssl.principal.mapping.rules": "RULE:^CN=(a.*|b.*)$/$1/",
    }
    node = await start(WITHOUT_SASL | STORES | ACLS | own)
    await until(lambda: get(node, tls=caller(tmp_path, "bob")), lambda status: status != 503)
    names = (None, "unmapped", "bob", "ann")
    assert [await get(node, tls=caller(tmp_path, name)) for name in names] == [401, 401, 403, 200]
    await until(
        lambda: get(node, basic("ann", "a"), "/metrics", caller(tmp_path)), lambda status: status == 200
    )
    assert await get(node, basic("ann", "wrong"), tls=caller(tmp_path, "ann")) == 401
    assert await get(node, basic("ann", "a")) == 426


async def test_a_listener_that_needs_a_certificate_lends_no_login_without_one(
    start: Start, tmp_path: Path
) -> None:
    write_initial_users(tmp_path, [initial_user("eve", "e")])
    key = jwt.algorithms.ECAlgorithm.to_jwk(NODE.key.public_key(), as_dict=True)
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [key]}))
    own = {
        "listener.security.protocol.map": "LOGIN:SASL_SSL,OPEN:PLAINTEXT,NODE:SSL",
        "listener.name.login.ssl.client.auth": "required",
        "listener.name.node.ssl.client.auth": "requested",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file:{tmp_path}/keys.json",
        "sasl.oauthbearer.expected.issuer": "issuer",
        "sasl.oauthbearer.expected.audience": "kafka",
    }
    node = await start(STORES | own)
    now = node.clock.wall_ms() // 1000
    claims = {"sub": "bob", "iss": "issuer", "aud": "kafka", "iat": now, "exp": now + 600}
    for header in (
        basic("ann", "a"),
        basic("eve", "e"),
        f"Bearer {jwt.encode(claims, SIGNING_KEY, 'ES256')}",
    ):
        assert [await get(node, header, tls=caller(tmp_path, name)) for name in ("x", None)] == [200, 401]


async def test_a_new_mapping_rule_ends_a_certificates_login(start: Start, tmp_path: Path) -> None:
    own = {
        "listener.security.protocol.map": "LOGIN:PLAINTEXT,OPEN:PLAINTEXT,NODE:SSL",
        "ssl.client.auth": "requested",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
    }
    node = await start(WITHOUT_SASL | STORES | ACLS | own)
    ann = caller(tmp_path, "ann")
    assert await get(node, tls=ann) == 200
    make = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS).AlterConfigsResource
    change = make.AlterableConfig("listener.name.node.ssl.principal.mapping.rules", 0, "RULE:^CN=bob$/bob/")
    client = await node.connect("OPEN")
    response = await client.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=[make(4, "1", [change])])
    assert response.responses[0].error_code == 0, response
    await until(lambda: get(node, tls=ann), lambda status: status == 401)


async def test_a_node_that_only_encrypts_asks_for_no_login(start: Start, tmp_path: Path) -> None:
    node = await start(
        WITHOUT_SASL | STORES | {"listener.security.protocol.map": "LOGIN:SSL,OPEN:SSL,NODE:SSL"}
    )
    assert await get(node, tls=caller(tmp_path)) == 200


@pytest.mark.parametrize("roles", ["controller", "broker,controller"])
async def test_a_node_without_metadata_refuses_no_password_and_no_permission(
    tmp_path: Path, roles: str
) -> None:
    own = {"process.roles": roles} | ({"listeners": None} | WITHOUT_SASL if roles == "controller" else {})
    own |= {"listener.security.protocol.map": "NODE:PLAINTEXT"} if roles == "controller" else {}
    port = reserve_port()
    absent = reserve_port()
    own |= {
        "node.listener": f"127.0.0.1:{port}",
        "controller.quorum.voters": f"1@127.0.0.1:{port},2@127.0.0.1:{absent}",
    }
    handle = RunningNode(node_config(tmp_path, ACLS | own), ShiftedClock())
    node = Node(handle.config, lambda _: None)
    task = asyncio.create_task(node.run())
    try:
        assert await until(lambda: get(handle), despite=(aiohttp.ClientError,)) == 401
        assert await get(handle, basic("eve", "a stored password")) == 503
        if "broker" in roles:
            assert await get(handle, basic("bob", "b")) == 503
            assert await get(handle, basic("ann", "a")) == 200  # a super user of the node's own file
            assert await get(handle, basic("ann", "a"), "/subjects") == 503
    finally:
        node.stop()
        await task
