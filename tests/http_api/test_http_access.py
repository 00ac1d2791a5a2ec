"""The key, origins, logins, ACLs, quotas and budgets."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from kraft.client.producing import lanes
from kraft.credentials.certificates import make_authority
from kraft.server.http_api import clients
from kraft.server.http_api.budget import SharedLimit
from kraft.server.http_api.errors import RestError
from metadata.controller.settings import cluster_version
from metadata.levels import Level
from tests.http_api.callers import NO_LOGINS, OPEN, Caller, Start, command, v2
from tests.security.links.test_http_logins import ACLS, STORES, VALID, caller, logged
from tests.security.sasl.logins import SHA_256
from tests.waiting import until

ANY = "/v3/clusters"
READ = "/topics/t/partitions/0/records?offset=0"


async def becomes(code: int, api: Caller, path: str = ANY) -> None:
    await until(lambda: api.code(path), lambda seen: seen == code)


async def test_without_logins_a_key_opens_the_api(start: Start) -> None:
    node, api = await start(NO_LOGINS)
    assert "http.api.enable=true" in (await api.ask(READ, status=403))["message"]
    assert (await api.ask("/http/openapi.json"))["openapi"] == "3.1.0"
    for value, code in (("true", 200), ("false", 403)):
        await command(node, f"configs set --cluster http.api.enable={value}")
        await becomes(code, api)


async def test_pages_of_other_sites_are_refused_and_programs_use_any_name(start: Start) -> None:
    _, api = await start(OPEN | {"console.allowed.hosts": "ours.example"})
    browser = {"User-Agent": "Mozilla/5.0"}
    for headers, code in (
        ({"Origin": "http://other.example"}, 40301),
        ({"Origin": "null"}, 40301),
        ({"Sec-Fetch-Site": "same-site"}, 40301),
        ({"Host": "other.example", "Origin": "http://other.example"}, 40301),
        ({"Host": "other.example"} | browser, 40301),
        ({"Host": "ours.example"} | browser, 200),
        ({"Origin": api.url} | browser, 200),
        ({"Host": "kafka:8081", "Sec-Fetch-Mode": "cors", "User-Agent": "node"}, 200),
    ):
        assert await api.code(ANY, None, headers) == code, headers


@pytest.mark.parametrize("has_logins", [False, True])
async def test_a_key_lets_the_pages_of_an_origin_call(start: Start, has_logins: bool) -> None:
    """The page may be behind a proxy that changes the host. With logins, `*` allows no page."""
    _, api = await start(
        (ACLS if has_logins else OPEN) | {"access.control.allow.origin": "https://UI.example/,*"}
    )
    login = api.as_user("ann", "a").headers if has_logins else {}

    async def seen(method: str, path: str, origin: str, headers: dict[str, str]) -> tuple[int, str | None]:
        page = {"Origin": origin, "Host": "kafka:8081", "Sec-Fetch-Site": "cross-site"}
        async with api.http.request(method, api.url + path, headers=page | headers) as response:
            if response.status == 204:
                assert response.headers["Access-Control-Allow-Headers"] == "authorization"
            return response.status, response.headers.get("Access-Control-Allow-Origin")

    ours = "https://ui.example"
    other = "https://other.example"
    for path, status in (("/subjects", 200), (ANY, 200), ("/v3/clusters/other", 404)):
        assert await seen("OPTIONS", path, ours, {"Access-Control-Request-Headers": "authorization"}) == (
            204,
            ours,
        )
        assert await seen("GET", path, ours, login) == (status, ours)
        assert await seen("GET", path, ours, {}) == (401 if has_logins else status, ours)
        assert await seen("GET", path, other, login) == ((403, None) if has_logins else (status, other))


async def test_the_acls_of_the_kafka_port_apply(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    node, nobody = await start(ACLS)
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    one = {"records": [{}]}
    await ann.produce("t", 1)
    assert [await each.code(READ) for each in (nobody, nobody.as_user("ann", "b"), bob)] == [
        40101,
        40101,
        40301,
    ]
    assert [await bob.code(f"/topics/{name}", one, v2("json")) for name in ("t", "none")] == [40301] * 2

    await command(node, "acls create --principal bob --topic t --operation write --host 127.0.0.9")
    await command(node, "acls create --principal bob --topic other --operation write")
    await command(node, "acls create --principal bob --topic t --operation read --host 127.0.0.1")
    await becomes(200, bob, READ)
    assert (await bob.ask("/topics/t", one, v2("json"), 403))["offsets"][0]["error_code"] == 40301
    assert await bob.code("/queues/t/take", {}) == 40301
    assert await bob.code("/topics/t", one | {"value_schema": '"int"'}, v2("avro")) == 40301
    denials = zip(
        *(logged(caplog, "audit.denied", each) for each in ("principal", "listener", "request")), strict=True
    )
    assert ("User:bob", "http", "Produce") in denials
    assert await ann.values("t") == [1]


async def test_a_worker_that_sees_unsafe_settings_and_cannot_change_them_is_refused(start: Start) -> None:
    node, nobody = await start(ACLS)
    bob = nobody.as_user("bob", "b")
    await nobody.as_user("ann", "a").produce("t", 1)
    await command(node, "acls create --principal bob --topic t --group t --operation read,describe-configs")
    await becomes(200, bob, READ)
    assert "would drop failed tasks" in (await bob.ask("/queues/t/take", {}, status=403))["message"]
    await command(node, "queues create t --topic t")
    assert len((await bob.ask("/queues/t/take", {"timeout_ms": 20_000}))["tasks"]) == 1


async def test_a_refused_login_differs_from_none_and_reveals_no_user(start: Start) -> None:
    _, nobody = await start({})
    callers = (nobody, nobody.as_user("ann", "x"), nobody.as_user("unknown", "x"))
    missing, wrong, unknown = [await each.ask(ANY, status=401) for each in callers]
    assert missing != wrong == unknown


async def test_a_users_quota_applies(start: Start) -> None:
    node, nobody = await start({})
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    await ann.produce("t", "x" * 100_000)
    await command(node, "quotas set --user bob consumer_byte_rate=100")
    await becomes(429, bob, READ)
    assert await ann.code(READ) == 200


async def test_parallel_requests_share_one_login_which_ends_with_its_user(
    start: Start, caplog: pytest.LogCaptureFixture
) -> None:
    node, nobody = await start({})
    await node.set_password(SHA_256, "eve", "e")
    await nobody.as_user("ann", "a").produce("t", 1)  # the broker then has the earlier change too
    eve = nobody.as_user("eve", "e")
    assert set(await asyncio.gather(*(eve.code(ANY) for _ in range(20)))) == {200}
    assert logged(caplog, "audit.login", "principal") == ["User:ann", "User:eve"]
    waiting = asyncio.create_task(eve.code("/topics/t/partitions/0/records?offset=1&timeout_ms=60000"))
    await eve.read("t")
    await node.set_password(SHA_256, "eve", None)
    await becomes(40101, eve)
    await nobody.as_user("ann", "a").produce("t", 2)
    assert await waiting == 40101


@pytest.mark.parametrize("client_listener", ["same trust", "other trust", "SASL"])
async def test_only_a_proof_of_the_kafka_port_is_a_login(
    start: Start, tmp_path: Path, client_listener: str
) -> None:
    protocol = "SASL_SSL" if client_listener == "SASL" else "SSL"
    own = ({"sasl.enabled.mechanisms": "PLAIN"} if client_listener == "SASL" else NO_LOGINS) | {
        "listener.security.protocol.map": f"LOGIN:{protocol},OPEN:PLAINTEXT,NODE:SSL",
        "ssl.client.auth": "requested",
        "listener.name.login.ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
    }
    if client_listener == "other trust":
        own["listener.name.login.ssl.truststore.certificates"] = make_authority(
            "other", VALID
        ).certificate_pem
    node, api = await start(STORES | ACLS | own)
    await node.set_password(SHA_256, "ann", "stored, but no listener has SCRAM")
    await command(node, "topics create t")
    assert await replace(api, tls=caller(tmp_path, "ann")).code(READ) == (
        200 if client_listener == "same trust" else 40101
    )
    assert (
        await replace(api, tls=caller(tmp_path))
        .as_user("ann", "stored, but no listener has SCRAM")
        .code(READ)
        == 40101
    )


async def test_an_idle_caller_gives_way_with_its_connections(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clients, "MAX_CLIENTS", 1)
    _, nobody = await start({"max.connections.per.ip": "2"})
    results = [await nobody.as_user(user, user[0]).produce("t", 1) for user in ("ann", "bob") * 3]
    assert [each[0]["offset"] for each in results] == [*range(6)]


async def test_the_limit_of_connections_applies(start: Start) -> None:
    _, api = await start(OPEN | {"max.connections.per.ip.overrides": "127.0.0.1:0"})
    assert "max.connections.per.ip" in (await api.ask(READ, status=500))["message"]


def test_one_principal_gets_half_of_a_limit() -> None:
    limit = SharedLimit(10, "bytes")
    with limit.holding("ann", 5):
        limit.check("bob")
        with pytest.raises(RestError, match="ann is at its limit of 5 bytes"):
            limit.check("ann")
        with limit.holding("bob", 5), pytest.raises(RestError, match="broker is at its limit of 10"):
            limit.check("eve")
    limit.check("ann")


async def test_a_caller_that_was_denied_for_long_can_write_again(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lanes, "_MAX_EPOCH", 2)
    node, nobody = await start(ACLS)
    ann = nobody.as_user("ann", "a")
    bob = nobody.as_user("bob", "b")
    await ann.produce("t", "first")
    await command(node, "acls create --principal bob --topic t --operation read")
    await becomes(200, bob, READ)
    statuses: list[int] = []

    async def write() -> int:
        statuses.append(
            (await bob.lines("/topics/t", {"records": [{"value": len(statuses)}]}, v2("json")))[0]
        )
        return statuses[-1]

    for _ in range(2):  # without a producer id, and with one
        assert [await write() for _ in range(4)] == [403] * 4
        await command(node, "acls create --principal bob --topic t --operation write")
        await until(write, lambda status: status == 200)
        await command(node, "acls delete --principal bob --topic t --operation write --execute")
        await until(write, lambda status: status == 403)
    assert await ann.values("t", "offset=1") == [n for n, status in enumerate(statuses) if status == 200]


async def test_an_upgraded_cluster_needs_the_level(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as earlier:
        earlier.setattr(cluster_version, "NEWEST_LEVEL", Level.MIRRORS.value)
        node, api = await start(OPEN)
    assert "kraft features upgrade" in (await api.ask(ANY, status=503))["message"]
    await command(node, "features upgrade --execute")
    await becomes(200, api)
