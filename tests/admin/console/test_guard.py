"""Requests that the console refuses before it asks the cluster."""

import io
from ipaddress import ip_network

import pytest

from kraft.admin.console.guard import MAX_BODY_BYTES, AccessRules
from kraft.admin.console.page_files import STATIC
from kraft.admin.console.routes import ROUTES
from tests.admin.console.calling import client_of, console_of

AS_JSON = {"Content-Type": "application/json"}


def test_only_loopback_may_call_until_a_network_is_allowed() -> None:
    assert all(map(AccessRules().allows_caller, ["127.0.0.1", "127.1.2.3", "::1", "::ffff:127.0.0.1"]))
    assert not any(map(AccessRules().allows_caller, ["192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1", ""]))
    assert AccessRules((ip_network("192.0.2.0/24"),)).allows_caller("::ffff:192.0.2.1")


def test_a_host_is_an_address_or_a_known_name() -> None:
    allows = AccessRules(hosts=("Kafka.example",)).allows_host
    assert all(map(allows, ["localhost:80", "localhost.", "[::1]:9093", "192.0.2.1", "kafka.example:1"]))
    assert not any(
        map(allows, ["", "other.example", "127.0.0.1.example", "localhost.example", "a@localhost"])
    )


@pytest.mark.linux
async def test_headers_do_not_change_the_caller() -> None:
    async with (
        console_of(access=AccessRules((ip_network("127.0.0.1"),))) as api,
        client_of(api.url, "127.0.0.2") as other,
    ):
        error = await other.call("GET", "session", 403, headers={"X-Forwarded-For": "127.0.0.1"})
        assert "--allow-network" in error["next_step"]


async def test_other_sites_get_only_the_page() -> None:
    linked = {"Sec-Fetch-Site": "cross-site"}
    async with console_of() as api:
        for headers in (
            {"Host": "other.example"},
            {"Origin": "http://other.example"},
            {"Origin": "http://127.0.0.1:1"},
            {"Origin": "null"},
            {"Sec-Fetch-Site": "same-site"},
            linked,
        ):
            await api.call("GET", "session", 403, headers=headers)
        await api.call("GET", "session", headers={"Origin": api.url.rstrip("/")})
        async with api.http.get("/", headers=linked) as page:
            assert page.status == 200


async def test_every_file_is_served_under_a_strict_policy_and_no_other_file() -> None:
    async with console_of() as api:
        for path in STATIC.rglob("*.*"):
            async with api.http.get(f"/static/{path.relative_to(STATIC)}") as response:
                assert await response.read() == path.read_bytes()
        for path, status in {"/": 200, "/api": 200, "/static/..%2Fapp.py": 404}.items():
            async with api.http.get(path) as response:
                policy = response.headers["Content-Security-Policy"]
                assert response.status == status
                assert policy.startswith("default-src 'none'")
                assert "unsafe" not in policy


async def test_every_post_but_a_preview_needs_a_writable_console() -> None:
    async with console_of() as api:
        for route in ROUTES:
            if route.method == "POST" and not route.handler.__name__.startswith(("preview_", "log_")):
                error = await api.post(route.path.removeprefix("/api/"), 403)
                assert error["kind"] == "read_only"
                assert "--allow-writes" in error["next_step"]


@pytest.mark.parametrize(
    ("request_line", "body", "status", "message"),
    [
        ("GET topics/t/records?limt=1", b"", 400, "Did you mean 'limit'?"),
        ("GET topics/t/records?limit=many", b"", 400, "limit"),
        ("GET topics/t/records?last=10001", b"", 400, "last takes a whole number from 1 to 10,000"),
        ("GET topics/t/records?key=a&key=b", b"", 400, "key"),
        ("GET topics/t/records?topic=other", b"", 400, "unknown parameter 'topic'"),
        ("GET topics/t/records?schema_file=a", b"", 400, "unknown parameter"),
        ("GET nothing", b"", 404, "GET /api lists"),
        ("DELETE topics/t", b"", 405, "GET /api lists"),
        ("POST topics?name=t", b"", 400, "JSON body"),
        ("POST topics", b"", 400, "name takes text of 1 to"),
        ("POST topics", b"[]", 400, "not a JSON object"),
        ("POST topics", b'{"name": "\xff"}', 400, "not a JSON object"),
        pytest.param("POST topics", b'{"name":' + b"[" * 100_000, 400, "not a JSON object", id="deep"),
        pytest.param("POST topics", b" " * (MAX_BODY_BYTES + 1), 413, "longer than", id="long"),
        ("GET topics", b"", 503, "127.0.0.1"),
    ],
)
async def test_a_failure_has_its_status_and_its_reason(
    request_line: str, body: bytes, status: int, message: str
) -> None:
    async with console_of(writable=True) as api:
        error = await api.call(*request_line.split(), status, data=io.BytesIO(body), headers=AS_JSON)
    assert message in f"{error['reason']} {error['next_step']}"


async def test_a_form_is_not_taken_for_json() -> None:
    async with console_of(writable=True) as api:
        assert "curl --json" in (await api.call("POST", "topics", 415, data='{"name": "t"}'))["next_step"]
