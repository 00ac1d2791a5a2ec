"""The policy for retries, and its use for token functions and registries."""

import asyncio
import math
import time
from email.utils import formatdate
from urllib.error import HTTPError

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import kraft
from kraft.client.retries import HTTP_ATTEMPTS, Backoff, Patience, RetryPolicy, retry_after
from kraft.client.security.token_endpoint import TokenEndpoint
from kraft.client.security.tokens import TokenLogin
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.http_transport import HttpTransport
from kraft.sdk.settings import cluster_options, parse_settings
from kraft.testing import Simulation, simulated


def attempts(policy: RetryPolicy, seconds: float) -> list[tuple[float, float]]:
    """The time and the following pause of each attempt in an outage."""
    backoff = Backoff(policy)
    now = 0.0
    made = []
    while now < seconds:
        made.append((now, backoff.fail(now)))
        now += made[-1][1]
    return made


def test_a_failover_meets_brief_pauses_and_an_outage_gets_few_attempts() -> None:
    made = attempts(cluster_options(parse_settings("a:1", {})).retry, 60)
    assert all(pause <= max(0.05, at / 10) for at, pause in made)
    late = [pause for at, pause in made if at > 11]
    assert 0.8 <= min(late) < max(late) <= 1


@pytest.mark.parametrize(
    ("given", "shortest", "longest"),
    [
        ({"retry.backoff.ms": 5000}, 5, 5),
        ({"retry.backoff.ms": 100, "retry.backoff.max.ms": 200}, 0.1, 0.2),
        ({"retry.backoff.ms": 5000, "retry.backoff.max.ms": 200}, 0.2, 0.2),
        ({"retry.backoff.ms": 0}, 0.001, 1),
    ],
)
def test_settings_bound_the_pauses(given, shortest: float, longest: float) -> None:
    pauses = [pause for _, pause in attempts(cluster_options(parse_settings("a:1", given)).retry, 60)]
    assert min(pauses) == shortest
    assert 0.8 * longest <= max(pauses) <= longest


@pytest.mark.cluster
@simulated(histories=1, faults=(), brokers=1, timeout=200)
async def test_a_reader_backs_off_in_an_outage_and_is_quick_in_the_next(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("t", value=int)
        cluster = k.runtime.cluster
        dials = []
        usual = cluster._dial

        async def refuse(*_: object) -> None:
            dials.append(sim.now)
            raise ConnectionRefusedError

        await topic.create(partitions=1)
        async with topic.read() as records:
            for seconds in (40, 0.7):
                await records.poll(1)
                await topic.send(1)
                await anext(records)
                cluster._dial = refuse
                cluster._pool.close_connections()
                await records.poll(seconds)
                cluster._dial = usual
                began = sim.now
                await asyncio.gather(topic.send(2), anext(records))
                assert sim.now - began < 4
        late = [each for each in dials if dials[0] + 15 < each < dials[0] + 35]
        assert 10 < len(late) <= 2 * 25  # the bootstrap address and the broker's address
        assert len([each for each in dials if began - 0.7 <= each <= began]) >= 6


def test_patience_doubles_and_returns_after_quick_responses() -> None:
    patience = Patience(3, 20)
    waits = []
    for _ in range(4):
        patience.timed_out()
        waits.append(patience.seconds)
    for took, now in ((4, 0), (0.1, 59), (0.1, 61)):
        patience.answered(took, now)
        waits.append(patience.seconds)
    assert waits == [6, 12, 20, 20, 20, 20, 3]


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("2", 2),
        (formatdate(1_000_007, usegmt=True), 7),
        (formatdate(5, usegmt=True), 0),
        ("86400", 600),
        *((each, 0) for each in (None, "", "soon", "-1", "nan", "Mon, 99 Jan 99999 00:00:00 GMT")),
    ],
)
def test_retry_after_has_seconds_or_a_date(header: str | None, seconds: float) -> None:
    assert retry_after(header, 1_000_000) == seconds


class BusyServer:
    """Responds with 429 and `wait` at first. `times` has the time of each request."""

    def __init__(self, wait: str) -> None:
        self.wait = wait
        self.times = []

    async def respond(self, _: web.BaseRequest) -> web.Response:
        self.times.append(time.monotonic())
        if len(self.times) == 1:
            return web.Response(status=429, headers={"Retry-After": self.wait})
        return web.json_response({"schema": '"long"', "access_token": "token"})


@pytest.mark.parametrize("service", ["registry", "issuer"])
@pytest.mark.parametrize("wait", ["0.4", "300"])
async def test_retry_after_is_waited_out_or_fails_the_calls(service: str, wait: str) -> None:
    busy = BusyServer(wait)
    async with RawTestServer(busy.respond) as server:
        url = f"http://127.0.0.1:{server.port}"
        registry = RegistryApi(HttpTransport(url, None, {}, None, 60))
        login = TokenLogin(TokenEndpoint(url, "login", "", None, 60).fetch)
        call = login.prepare if service == "issuer" else lambda: registry.by_id(1, None)
        if wait == "0.4":
            await call()
            assert busy.times[1] - busy.times[0] > 0.39
            return
        for _ in range(2):
            with pytest.raises(kraft.KafkaError, match=r"429|asks for a pause of \d+ s"):
                await call()
        assert len(busy.times) == 1


async def test_the_wait_for_a_busy_registry_follows_its_timeout() -> None:
    async with RawTestServer(BusyServer("29").respond) as server:
        registry = RegistryApi(HttpTransport(f"http://127.0.0.1:{server.port}", None, {}, None, 8))
        with pytest.raises(kraft.KafkaError, match=r"asks for a pause of \d+ s"):
            await registry.by_id(1, None)


@pytest.mark.parametrize(("status", "calls"), [(503, 2), (401, 1)])
async def test_a_token_function_is_retried_after_a_passing_failure(status: int, calls: int) -> None:
    made = []

    async def token() -> str:
        made.append(status)
        if len(made) == 1:
            with HTTPError("issuer", status, "no", {}, None) as error:
                raise error
        return "token"

    (outcome,) = await asyncio.gather(TokenLogin(token).prepare(), return_exceptions=True)
    assert (len(made), isinstance(outcome, kraft.SecurityError)) == (calls, status == 401)


async def test_a_token_function_gets_the_api_timeout() -> None:
    given = {"sasl_oauth_token_provider": asyncio.Event().wait, "default_api_timeout_ms": 10}
    settings = parse_settings("a:1", {"security_protocol": "SASL_PLAINTEXT", **given})
    _, login = cluster_options(settings).security
    with pytest.raises(kraft.SecurityError, match="TimeoutError"):
        await asyncio.wait_for(login.prepare(), 25)


async def test_logins_share_the_pause_of_a_failing_token_function() -> None:
    made = []

    async def token() -> str:
        made.append(None)
        raise ConnectionError("no issuer")

    login = TokenLogin(token)
    outcomes = await asyncio.gather(*(login.prepare() for _ in range(20)), return_exceptions=True)
    assert all("no issuer" in str(each) for each in outcomes)
    assert HTTP_ATTEMPTS <= len(made) < 10


@pytest.mark.parametrize("unit", [1, 1000, 10**6, 10**9])
async def test_an_expiry_may_have_a_smaller_unit(unit: int) -> None:
    now = 1_800_000_000
    made = []

    async def token() -> tuple[str, float]:
        made.append(now)
        return "token", (now + 900) * unit if len(made) == 1 else math.inf

    login = TokenLogin(token, clock=lambda: now)
    for now in range(1_800_000_000, 1_800_002_000, 400):  # noqa: B007
        await login.prepare()
    assert made == [1_800_000_000, 1_800_000_800]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (
            {"sasl.oauthbearer.extensions": "pool=a, cluster=b"},
            {"sasl_extensions": {"pool": "a", "cluster": "b"}},
        ),
        ({"sasl.oauthbearer.extensions": ""}, {}),
        ({"ssl.enabled.protocols": "TLSv1.2, TLSv1.3"}, {}),
        ({"batch.size": 0}, {"batch_size": 1}),
        ({"max.block.ms": str(2**63 - 1)}, {"max_block_ms": 2**31 - 1}),
        ({"compression.zstd.level": 3, "topic.metadata.propagation.max.ms": 30000}, {}),
        ({"interceptor.classes": "", "metric.reporters": "", "sasl.login.refresh.window.factor": 0.8}, {}),
    ],
)
def test_settings_of_other_clients_are_understood(given, expected) -> None:
    assert parse_settings("a:1", given) == {"bootstrap_servers": "a:1", **expected}
