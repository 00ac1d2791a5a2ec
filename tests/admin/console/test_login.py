"""A console with a login acts as its user, and the brokers decide."""

import asyncio
import gc
import logging
import ssl
from asyncio.sslproto import SSLProtocol
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path

import aiohttp
import pytest

from kraft.admin.console.api.route import ApiRoute, Audience
from kraft.admin.console.guard import ApiError
from kraft.admin.console.login import attempts, sessions
from kraft.admin.console.login.attempts import LoginAttempts
from kraft.admin.console.login.brokers import BrokerLogin, LoginProbe
from kraft.admin.console.login.credentials import Credentials
from kraft.admin.console.login.sessions import SessionStore
from kraft.admin.console.routes import ROUTES, get_routes
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.access.users import UserCredential, delete_credential, set_credential
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.topics.changes import create_topic
from kraft.credentials.certificates import LOOPBACK, Validity, issue_node, make_authority
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.console.calling import ApiClient, basic, client_of, console_of, next_line
from tests.admin.secured import PASSWORD, SecuredCluster
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster


@pytest.fixture(autouse=True)
def _no_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(attempts, "FAILURE_DELAY", 0.0)


@pytest.fixture
async def api(secured: SecuredCluster) -> AsyncIterator[ApiClient]:
    """A console that was started with the administrator's credentials, and a caller without any."""
    login = BrokerLogin(secured.settings("admin"), PATIENCE)
    async with console_of(login.nobody, writable=True, login=login) as client:
        yield client


@asynccontextmanager
async def browser_of(url: str, user: str, password: str = PASSWORD, **options) -> AsyncIterator[ApiClient]:
    """A caller that has logged in, and keeps the cookie."""
    async with aiohttp.ClientSession(url, cookie_jar=aiohttp.CookieJar(unsafe=True), **options) as http:
        client = ApiClient(http, url)
        assert await client.post("login", user=user, password=password) == {"principal": f"User:{user}"}
        yield client


def test_a_route_must_declare_its_callers() -> None:
    with pytest.raises(ValueError, match="neither a permission nor an audience"):
        ApiRoute("GET", "/api/new", get_routes, ())
    with pytest.raises(ValueError, match="without a login"):
        ApiRoute("GET", "/api/new", get_routes, Audience.ANYONE)


async def test_the_checks_of_a_login_leave_no_connection_to_the_garbage_collector(
    secured: SecuredCluster,
) -> None:
    def count() -> int:
        return sum(type(each) is SSLProtocol for each in gc.get_objects())

    probe = LoginProbe(secured.target())
    gc.collect()
    gc.disable()
    try:
        before = count()
        for _ in range(5):
            assert await probe.is_accepted()
        await asyncio.sleep(0)  # a connection ends in the loop's next pass
        assert count() - before <= 1
    finally:
        gc.enable()


async def test_only_the_login_itself_is_open(api: ApiClient) -> None:
    open_paths = set()
    for route in ROUTES:
        async with api.http.request(route.method, route.path) as response:
            if response.status != 401:
                open_paths.add(route.path)
    assert open_paths == {"/api/login", "/api/logout"}
    assert await api.get("login") == {"password": True, "token": True}


async def test_bad_credentials_are_refused_and_never_shown(api: ApiClient, secured, caplog) -> None:
    caplog.set_level(logging.DEBUG)
    foreign = secured.token("admin", audience="other")
    for authorization in (
        basic("admin", "hush")["Authorization"],
        basic("misplaced", "hush")["Authorization"],
        basic("admin", "")["Authorization"],
        basic("admin\0admin", "hush")["Authorization"],
        f"Bearer {foreign}",
        "Bearer hush hush",
        "Basic hush!",
        "Digest hush",
    ):
        error = await api.call("GET", "topics", 401, headers={"Authorization": authorization})
        assert "hush" not in str(error)
    await api.post("login", 401, user="admin", password="hush")
    await api.post("login", 400, user="admin", token="hush")
    await api.call("POST", "login?user=admin&password=hush", 400)
    logged = str([vars(each) for each in caplog.records])
    assert "console.login_failed" in logged
    assert "hush" not in logged
    assert "misplaced" not in logged  # only the brokers name a claimed user
    assert foreign not in logged


async def test_the_cookie_and_the_logout(api: ApiClient, secured) -> None:
    body = {"user": "reader", "password": secured.password("reader")}
    await api.call("POST", "login", 403, json=body, headers={"Origin": "http://other.example"})
    behind_proxy = {"Origin": api.url.replace("http:", "https:").rstrip("/")}
    async with api.http.post("/api/login", json=body, headers=behind_proxy) as response:
        cookie, *attributes = response.headers["Set-Cookie"].split("; ")
    assert set(attributes) == {"Path=/", "HttpOnly", "SameSite=Strict", "Secure"}
    own = {"Cookie": cookie}
    about = await api.call("GET", "session", headers=own)
    assert (about["principal"], about["can_log_out"]) == ("User:reader", True)
    await api.call("POST", "logout", 403, headers=own | {"Origin": "http://other.example"})
    await api.call("GET", "session", 401, headers={"Cookie": f"{cookie}x"})
    await api.call("POST", "logout", headers=own)
    await api.call("GET", "session", 401, headers=own)


async def test_users_share_neither_samples_nor_plans(api: ApiClient, secured, name) -> None:
    await secured.add_user(name, f"{name}-own")
    admin = {"Authorization": f"Bearer {secured.token('admin')}"}
    for topic in (f"{name}-own", f"{name}-secret"):
        await api.call("POST", "topics", json={"name": topic}, headers=admin)
    assert f"{name}-secret" in str(await api.call("GET", "topics", headers=admin))
    preview = await api.call("POST", f"topics/{name}-secret/delete", headers=admin)
    async with browser_of(api.url, name) as guest:
        listed = await guest.get("topics")
        assert [each["name"] for each in listed["topics"]] == [f"{name}-own"]
        assert "topics on which you lack DESCRIBE are left out" in listed["gaps"]
        assert (await guest.get("transactions/hanging"))["gaps"][0].startswith("topics on which you lack")
        assert len((await guest.get("cluster"))["overview"]["hidden"]) == 2
        assert "secret" not in str(await guest.get("doctor"))
        await guest.apply(preview, 404)
        assert (
            "lack DESCRIBE on the topic" in (await guest.get(f"topics/{name}-secret/search", 403))["reason"]
        )
        denied = await guest.apply(await guest.post(f"topics/{name}-own/delete"), 403)
        assert "lack DELETE on the topic" in denied["reason"]
        assert "lack DESCRIBE on the cluster" in (await guest.get("users", 403))["reason"]
    await api.call("POST", f"plans/{preview['id']}/apply", headers=admin)


@pytest.mark.parametrize("is_removed", [False, True])
async def test_a_lost_password_ends_the_session_and_its_tail(
    api: ApiClient, secured, name, monkeypatch, is_removed: bool
) -> None:
    await secured.add_user(name, name)
    credential = UserCredential(name, "SCRAM-SHA-256", 4096)
    monkeypatch.setattr(sessions, "_SWEEP_SECONDS", 0.02)
    async with secured.target() as admin, browser_of(api.url, name) as guest:
        await create_topic(admin, name)
        await api.call("GET", "session", headers=basic(name, PASSWORD))
        async with await guest.follow(name) as tail:
            await next_line(tail, "progress")
            await produce_records(admin, name, [RecordDraft(b"the tail has its connection")])
            await next_line(tail, "record")
            await (
                delete_credential(admin, credential)
                if is_removed
                else set_credential(admin, credential, "new")
            )
            monkeypatch.setattr(sessions, "CHECK_SECONDS", 0.0)
            try:
                async with asyncio.timeout(PATIENCE):
                    rest = await tail.read()
            except aiohttp.ClientPayloadError:
                rest = None
            assert rest is None or (is_removed and b'"type":"error"' in rest)
        await guest.get("session", 401)
        await api.call("GET", "session", 401, headers=basic(name, PASSWORD))


class StoreWithClock(SessionStore):
    def __init__(self, secured: SecuredCluster) -> None:
        self.now = 0.0
        super().__init__(BrokerLogin(secured.listener, PATIENCE), ConsoleOptions(), lambda: self.now)
        self._secured = secured
        self.aclose = self.close

    async def cookie_of(self, user: str) -> str:
        self.now += 1
        return (await self.log_in(Credentials(user, self._secured.password(user)), "here"))[0]


async def test_sessions_are_bounded_in_time(secured) -> None:
    async with aclosing(StoreWithClock(secured)) as store:
        idle = await store.cookie_of("reader")
        busy = await store.cookie_of("reader")
        ends_at = store.now + sessions.LIFE_SECONDS
        while store.now + sessions.IDLE_SECONDS - 1 < ends_at:
            store.now += sessions.IDLE_SECONDS - 1
            await store.confirm(store.of_cookie(busy))
        assert store.of_cookie(idle) is None
        store.now = ends_at
        assert store.of_cookie(busy) is None


async def test_sessions_are_bounded_in_number_at_the_cost_of_the_greediest_user(secured, monkeypatch) -> None:
    monkeypatch.setattr(sessions, "MAX_SESSIONS_OF_USER", 2)
    monkeypatch.setattr(sessions, "MAX_SESSIONS", 3)
    async with aclosing(StoreWithClock(secured)) as store:
        cookies = [await store.cookie_of(each) for each in ("admin", "reader", "reader", "reader")]
        assert [store.of_cookie(each) is not None for each in cookies] == [True, False, True, True]
        cookies.append(await store.cookie_of("writer"))
        assert [store.of_cookie(each) is not None for each in cookies] == [True, False, False, True, True]


async def test_a_failure_delays_its_address_even_if_the_caller_leaves(monkeypatch) -> None:
    monkeypatch.setattr(attempts, "FAILURE_DELAY", 3600.0)
    monkeypatch.setattr(attempts, "MAX_WAITING", 2)
    gate = LoginAttempts[str]()
    failed = asyncio.Event()

    async def wrong() -> str:
        failed.set()
        raise ApiError(401, "denied", "wrong", "")

    async def right() -> str:
        return "in"

    guess = asyncio.create_task(gate.run("a", wrong))
    await failed.wait()
    guess.cancel()
    waiting = asyncio.create_task(gate.run("a", right))
    assert await gate.run("b", right) == "in"
    assert not waiting.done()
    with pytest.raises(ApiError, match="too many logins"):
        await gate.run("a", right)
    await gate.close()
    await asyncio.gather(guess, waiting, return_exceptions=True)


async def test_users_acls_and_quotas(api: ApiClient, secured, name) -> None:
    async with browser_of(api.url, "admin", secured.password("admin")) as admin:
        await admin.post(f"users/{name}/password", 404, password="first")
        await admin.post("users", user=name, password="first", mechanisms=["SCRAM-SHA-256", "SCRAM-SHA-512"])
        await admin.post("users", 409, user=name, password="other")
        assert len((await admin.post(f"users/{name}/password", password=PASSWORD))["changed"]) == 2
        await api.call("GET", "session", 401, headers=basic(name, "first"))
        await api.call("GET", "session", headers=basic(name, PASSWORD))

        async def may_read() -> tuple[bool, object]:
            asked = await admin.get("acls/explain", principal=name, operation="read", topic=f"{name}.eu")
            return asked["actions"][0]["allowed"], asked["actions"][0]["acl"]

        preset = {"principal": [name], "operation": ["consumer"], "topic": [f"{name}.*"], "group": [name]}
        preview = await admin.post("acls/create", **preset)
        assert await may_read() == (False, None)
        assert len((await admin.apply(preview))["acls"]) == 3
        allowed, rule = await may_read()
        assert (allowed, rule["pattern"]) == (True, "prefixed")
        await admin.apply(await admin.post("acls/delete", acls=[rule]))
        await admin.post("acls/delete", 404, acls=[rule])
        assert len((await admin.get("acls", principal=name))["acls"]) == 2

        await admin.post(
            "quotas", user=name, limits={"producer_byte_rate": "1MiB", "consumer_byte_rate": 2048}
        )
        await admin.post("quotas", 400, user=name, limits={"producer_byte_rate": "much"})
        await admin.apply(await admin.post("quotas/delete", user=name, keys=["consumer_byte_rate"]))
        (own,) = (each for each in (await admin.get("quotas"))["quotas"] if each["entity"]["user"] == name)
        assert own["limits"] == {"producer_byte_rate": 2**20}
        await admin.apply(await admin.post(f"users/{name}/delete"))
        assert name not in str(await admin.get("users"))


@pytest.mark.parametrize("role", ["broker", "controller"])
async def test_a_nodes_console_needs_a_login(secured, name, role: str) -> None:
    await secured.add_user(name, f"{name}-own")
    async with secured.target() as admin:
        await create_topic(admin, f"{name}-own")
    tls = ssl.create_default_context(cafile=secured.nodes.security.authority)
    connector = aiohttp.TCPConnector(ssl=tls)
    async with browser_of(secured.console_url(role), name, connector=connector) as guest:
        (cookie,) = guest.http.cookie_jar
        assert cookie["secure"]
        assert [each["name"] for each in (await guest.get("topics"))["topics"]] == [f"{name}-own"]
        assert (await guest.get("cluster"))["events"] == []
        await guest.post("logout")
        await guest.get("topics", 401)
        await guest.call("GET", "topics", headers=basic(name, PASSWORD))
    logs = "".join(each.read_text("utf-8") for each in Path(secured.nodes.plan.directory).glob("*.log"))
    assert f"console.login user=User:{name} address=127.0.0.1" in logs
    assert "hush" not in logs


async def test_a_node_with_only_mutual_tls_closes_its_console(tmp_path: Path) -> None:
    authority = make_authority("test", Validity.days(1))
    store = tmp_path / "node.pem"
    store.write_text(issue_node(authority, "node", LOOPBACK, Validity.days(1)).pem, encoding="ascii")
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:SSL",
        "ssl.client.auth": "required",
        "ssl.keystore.location": str(store),
        "ssl.truststore.location": str(store),
    }
    plan = plan_cluster(1, 1, tmp_path)
    async with forked_cluster(plan, settings) as cluster:
        await cluster.start(PATIENCE)
        async with client_of(f"http://{HOST}:{plan.nodes[0].node_port}/") as api:
            assert "`kraft console` with your own certificate" in (await api.get("topics", 403))["next_step"]
