"""The failures of cloud stores. Each store has static keys and a loopback endpoint."""

import asyncio
import hashlib
import os
import ssl
import subprocess
import sys

import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from chaos.harness.stores.proxy import Away, Delayed, Refusing, StoreProxy
from kraft.launch.children import reserve_port
from kraft.server.object_store import cloud
from kraft.server.object_store.cloud_options import cloud_options
from kraft.server.object_store.cloud_threads import THREADS
from kraft.server.object_store.opening import open_store
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET, STORE_ENDPOINT, STORE_OPTIONS
from tests.waiting import PATIENCE, until

SECRET = "hunter22"
LOGINS = {
    "s3": {ACCESS_KEY: "alice", ACCESS_SECRET: SECRET},
    "az": {ACCESS_KEY: "alice", ACCESS_SECRET: SECRET},
    "gs": {STORE_OPTIONS: f"bearer_token={SECRET}"},
}


@pytest.fixture(autouse=True)
def no_retries(monkeypatch):
    monkeypatch.setitem(cloud._RETRIES, "max_retries", 0)


@pytest.fixture
async def proxy():
    proxy = StoreProxy(reserve_port())
    async with proxy.listening() as proxy.endpoint:
        yield proxy


async def store_at(endpoint, scheme="s3", settings=()):
    url = f"{scheme}://logs/certificate-redirect"  # a name must not pass for a cause
    return await open_store(url, LOGINS[scheme] | {STORE_ENDPOINT: endpoint} | dict(settings))


async def failure_of(request):
    with pytest.raises(BucketError) as caught:
        await request
    line = str(caught.value)
    assert not isinstance(caught.value, MissingObjectError)
    assert "\n" not in line
    assert SECRET not in line
    return line


@pytest.mark.parametrize("scheme", LOGINS)
async def test_each_failure_gets_one_line(proxy, scheme):
    store = await store_at(proxy.endpoint, scheme)
    for fault, words in {
        Refusing(503, "SlowDown"): "throttles requests (503 SlowDown)",
        Refusing(429, ""): "throttles",
        Refusing(500, "InternalError"): "out of service",
        Refusing(404, "NoSuchBucket"): "bucket does not exist",
        Refusing(404, "ContainerNotFound"): "bucket does not exist",
        Refusing(403, "SignatureDoesNotMatch"): "credentials are wrong",
        Refusing(401, ""): "credentials are wrong",
        Refusing(403, "AccessDenied"): "no permission",
        Refusing(403, "RequestTimeTooSkewed"): "clock is wrong",
        Refusing(507, ""): "store is full",
        Refusing(301, "PermanentRedirect"): "region is wrong",
        Away(): f"{proxy.endpoint} is unreachable",
    }.items():
        proxy.fault = fault
        assert words in await failure_of(store.put("data/a", b"x"))
        assert words in await failure_of(store.get("data/a", 1, 2))
        assert words in await failure_of(anext(store.list("data")))
        assert words in await failure_of(store.delete(["data/a"]))
    proxy.fault = Refusing(404, "NoSuchKey")
    with pytest.raises(MissingObjectError):
        await store.get("data/a")


@pytest.mark.parametrize("scheme", LOGINS)
async def test_a_refused_read_is_damage_unless_it_is_temporary_or_about_the_whole_store(proxy, scheme):
    store = await store_at(proxy.endpoint, scheme)
    for fault, is_damage in {
        Refusing(403, "InvalidObjectState"): True,
        Refusing(409, "BlobArchived"): True,
        Refusing(400, "KMS.DisabledException"): True,
        Refusing(403, "AccessDenied"): True,
        Refusing(451, "NeverHeardOf"): True,
        Refusing(400, "KMS.ThrottlingException"): False,
        Refusing(400, "RequestTimeout"): False,
        Refusing(400, "ExpiredToken"): False,
        Refusing(403, "RequestTimeTooSkewed"): False,
        Refusing(404, "NoSuchBucket"): False,
        Refusing(429, ""): False,
        Refusing(500, "KMS.InternalException"): False,
        Away(): False,
    }.items():
        proxy.fault = fault
        failures = await asyncio.gather(store.get("data/a"), store.delete(["data/a"]), return_exceptions=True)
        assert [isinstance(error, DamagedObjectError) for error in failures] == [is_damage, False], fault


async def test_a_closed_port_is_named():
    store = await store_at(endpoint := f"http://127.0.0.1:{reserve_port()}")
    assert f"{endpoint} is unreachable" in await failure_of(store.get("data/a"))


async def test_a_silent_server_meets_both_timeouts(proxy, monkeypatch):
    proxy.fault = Delayed(PATIENCE)
    hasty = await store_at(proxy.endpoint, settings={STORE_OPTIONS: "timeout=50ms"})
    assert "does not respond in time" in await failure_of(hasty.get("data/a"))
    monkeypatch.setattr(cloud, "TIMEOUT", 0.05)
    assert "does not respond in time" in await failure_of((await store_at(proxy.endpoint)).get("data/a"))


async def test_a_private_authority_must_be_named(tmp_path, monkeypatch):
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    seen = []
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")

    async def respond(request):
        seen.append((request.path, await request.read()))
        return web.Response(
            headers={"ETag": hashlib.md5(b"x", usedforsecurity=False).hexdigest(), "Connection": "close"}
        )

    await (server := RawTestServer(respond)).start_server(ssl=context)
    async with server:
        endpoint = f"https://127.0.0.1:{server.port}"
        assert "is not trusted" in await failure_of((await store_at(endpoint)).put("data/a", b"x"))
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        await (await store_at(endpoint)).put("data/a", b"x")
    assert set(seen) == {("/logs/certificate-redirect/data/a", b"x")}


@pytest.mark.parametrize(
    ("scheme", "settings"),
    [
        ("s3", {STORE_OPTIONS: f"colour={SECRET}"}),
        ("s3", {STORE_OPTIONS: f"timeout={SECRET}"}),
        ("s3", {STORE_OPTIONS: SECRET}),
        ("s3", {ACCESS_SECRET: ""}),
        ("az", {ACCESS_SECRET: f"{SECRET}!"}),
        ("gs", {ACCESS_SECRET: f'"{SECRET}"'}),
    ],
)
async def test_bad_settings_are_refused_without_a_request(proxy, scheme, settings, monkeypatch):
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
    assert (await failure_of(store_at(proxy.endpoint, scheme, settings))).startswith("cannot open")
    assert proxy.requests == 0


def test_a_key_overrides_a_variable_and_only_a_plain_endpoint_allows_http():
    variables = {"AWS_ENDPOINT_URL": "http://127.0.0.1:1/"}
    assert "allow_http" not in cloud_options("s3", {}, {}).client
    assert cloud_options("s3", {}, variables).client["allow_http"] == "true"
    options = cloud_options("s3", {STORE_ENDPOINT: "https://127.0.0.1:2"}, variables)
    assert (options.endpoint, options.client["allow_http"]) == ("https://127.0.0.1:2", "false")


async def test_a_missing_extra_is_named(proxy, monkeypatch):
    monkeypatch.delitem(sys.modules, cloud.__name__)
    monkeypatch.setitem(sys.modules, "obstore.store", None)
    assert "pip install 'kraft-node[bucket]'" in await failure_of(store_at(proxy.endpoint))


FORKS_AND_STOPS = """
import asyncio, os, sys
from kraft.server.object_store.opening import open_store

async def work():
    store = await open_store("s3://logs", {settings!r})
    request = asyncio.create_task(store.get("data/a"))
    await asyncio.to_thread(sys.stdin.read)

asyncio.run(work())
if os.fork():
    os.wait()
else:
    asyncio.run(work())
"""


@pytest.mark.cluster
@pytest.mark.linux
async def test_neither_an_open_request_nor_a_fork_hangs_a_process(proxy):
    proxy.fault = Delayed(2 * PATIENCE)
    settings = LOGINS["s3"] | {STORE_ENDPOINT: proxy.endpoint, STORE_OPTIONS: "timeout=1h"}
    program = FORKS_AND_STOPS.format(settings=settings)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", program, stdin=pipe, stderr=pipe)
    await until(lambda: proxy.requests)
    threads = map(int, os.listdir(f"/proc/{process.pid}/task"))
    assert sum(map(gives_way, threads)) >= THREADS
    process.stdin.close()
    _, errors = await asyncio.wait_for(process.communicate(), PATIENCE)
    assert process.returncode == 0
    assert b"this process was forked after its parent had used a bucket" in errors


def gives_way(thread):
    try:
        return os.sched_getscheduler(thread) == os.SCHED_BATCH
    except ProcessLookupError:
        return False


EXITS_DURING_A_HAND_OVER = """
import asyncio, time
from obstore.store import MemoryStore
from kraft.server.object_store import cloud_threads

class Loop(asyncio.SelectorEventLoop):
    def call_soon_threadsafe(self, *arguments, **options):
        super().call_soon_threadsafe(*arguments, **options)
        time.sleep(0.2)
        print("handed over")

cloud_threads.EXIT_WAIT = 120
cloud_threads.start_threads()
Loop().run_until_complete(MemoryStore().put_async("a", b""))
"""


@pytest.mark.cluster
def test_an_exit_waits_for_a_thread_that_hands_over_a_result():
    assert subprocess.check_output([sys.executable, "-c", EXITS_DURING_A_HAND_OVER]) == b"handed over\n"
