"""The names, scopes and limits of `/metrics`."""

import asyncio
import subprocess
import sys
from pathlib import Path

import aiohttp
import pytest

from kraft.server.metrics import exporter
from kraft.server.metrics.catalogue import (
    SECTIONS,
    BucketMetrics,
    CertificateMetrics,
    ClusterMetrics,
    IcebergMetrics,
    LoginMetrics,
    MirrorMetrics,
    QueueMetrics,
    metrics_of,
)
from kraft.server.metrics.exposition import SCRAPED_ITEMS_PER_STEP, Exposition, scrape_pace
from kraft.server.metrics.rates import WINDOW, RecentRatio
from kraft.server.metrics.scopes import MetricsScope
from kraft.server.metrics.stage_times import MAX_SAMPLES, StageTimes
from tests.metrics.scraping import Samples
from tests.registry.rest_client import Rest

HERE = Path(__file__).parent
PLAIN_SECTIONS = [
    each
    for each in SECTIONS
    if each
    not in {CertificateMetrics, LoginMetrics, QueueMetrics, MirrorMetrics, BucketMetrics, IcebergMetrics}
]
"""tests/cli/test_certificate_expiry.py has a node with certificates, and tests/security/sasl/ has logins.

tests/admin/queues/ has queues, tests/admin/mirror_views/ has mirrors, tests/bucket/admin/ has a bucket, and
tests/iceberg/ has tables.
"""
CATALOGUE = [metric for section in PLAIN_SECTIONS for metric in metrics_of(section).values()]


@pytest.mark.parametrize("family", ["strimzi", "confluent"])
async def test_a_node_serves_exactly_the_catalogue(start, family) -> None:
    cluster = await start(metrics_names=family)
    await cluster.limit_rates()
    await cluster.create("orders", [1])
    await cluster.produce(1, "orders")
    await cluster.fetch(1, "orders", 99)
    await cluster.commit("billing", "orders", 0)
    await asyncio.to_thread(Rest(cluster.plan.nodes[0].node_port).put, "/config", compatibility="FULL")
    samples = await cluster.shows("kafka_consumergroup_lag", [5])
    spellings = [each for metric in CATALOGUE for each in metric.spellings(family)]
    assert {each.name: set(each.labels) for each in samples.all} == {
        each.name: set(each.labels) for each in spellings
    }
    types = [line for line in (await cluster.text(1)).splitlines() if line.startswith("# TYPE")]
    assert sorted(types) == sorted(f"# TYPE {each.name} {each.type}" for each in spellings)
    for name in ("append_records_rate", "commit_latency_avg", "current_vote", "high_watermark"):
        assert samples(f"kafka_server_raftmetrics_{name}")[0] > 0
    parts = {"partitions": ["partitions", "topics"], "replicas": ["partitions"]}
    for scope in ("node", "partitions", "replicas", "topics", "groups", "clients"):
        headings = [f"Scope `{part}`" for part in parts.get(scope, [scope])]
        sections = [each for each in PLAIN_SECTIONS if any(heading in each.__doc__ for heading in headings)]
        metrics = [metric for each in sections for metric in metrics_of(each).values()]
        documented = {each.name for metric in metrics for each in metric.spellings(family)}
        assert (await cluster.scrape(f"?scope={scope}&scope={scope}")).names == documented


async def test_encodings_and_an_unknown_scope(start) -> None:
    url = (await start()).urls[1]
    async with aiohttp.ClientSession() as session:
        assert (await session.head(url)).status == 200
        for encoding in ("gzip", "identity"):
            response = await session.get(url, headers={"Accept-Encoding": encoding})
            assert response.headers.get("Content-Encoding", "identity") == encoding
            assert Samples(await response.text())("kraft_node_info", node_id=1) == [1]
        response = await session.get(url + "?scope=nodes")
        assert response.status == 400
        assert (
            await response.text()
            == "Unknown scope. Choose from: node, partitions, replicas, topics, groups, queues, clients.\n"
        )


async def test_scrapes_beyond_the_limit_are_refused(start, monkeypatch) -> None:
    monkeypatch.setattr(exporter, "MAX_SCRAPES", 0)
    async with aiohttp.request("GET", (await start()).urls[1]) as response:
        assert response.status == 503


@pytest.mark.long
@pytest.mark.cluster
def test_a_node_starts_without_the_code_for_scrapes_pushes_and_the_console() -> None:
    lazy = {
        "kraft.server.metrics",
        "prometheus_client",
        "kraft.admin.console.guard",
        "kraft.server.gateway.process",
    }
    check = f"import sys, kraft.server.node_process; assert not {lazy} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", check], check=True)


async def test_rows_yield_to_the_loop_and_end_at_the_limit(monkeypatch) -> None:
    monkeypatch.setattr("kraft.server.stepping.scheduler.TURN", 0)
    monkeypatch.setattr("kraft.server.stepping.scheduler.PASS_BUDGET", 0)
    out = Exposition("strimzi", max_bytes=1)
    rows = ((f'topic="{number}"', [number]) for number in range(10 * SCRAPED_ITEMS_PER_STEP))
    adding = asyncio.create_task(out.add_rows([ClusterMetrics.PARTITIONS], rows))
    passes = 0
    while not adding.done():
        await asyncio.sleep(0)
        passes += 1
    assert passes >= 10
    assert Samples(b"".join(await out.finish()).decode())("kafka_topic_partitions") == list(
        range(SCRAPED_ITEMS_PER_STEP)
    )
    assert out.dropped == 9 * SCRAPED_ITEMS_PER_STEP


@pytest.mark.parametrize(("others", "expected"), [(0, 0.0005), (0.002, 0.002), (1, 0.005)])
async def test_steps_grow_with_the_other_work_of_the_loop(others: float, expected: float) -> None:
    now = 0.0
    steps = []

    async def scrape() -> None:
        nonlocal now
        pace = scrape_pace(lambda: now)
        for _ in range(200):
            now += 0.0001
            await pace.pause()

    scraping = asyncio.create_task(scrape())
    while not scraping.done():
        began = now + others
        now = began
        await asyncio.sleep(0)
        steps.append(now - began)
    assert max(steps) == pytest.approx(expected, abs=0.0002)


async def test_a_scope_serves_its_cached_text() -> None:
    scope = MetricsScope("strimzi")
    assert await scope.text() is await scope.text()


def test_a_sample_stays_small_and_even_and_expires() -> None:
    times = StageTimes()
    timed = 0
    for number in range(100_000):
        if not number % times.stride:
            times.add([number / 1000])
            timed += 1
    assert timed < 5 * MAX_SAMPLES
    times.begin_window()
    assert times.quantiles()["0.75"] == pytest.approx([75_000], rel=0.01)
    times.begin_window()
    assert not times.quantiles()


def test_a_rate_forgets_old_windows() -> None:
    rate = RecentRatio()
    assert rate.per_second(100, 0) is None
    assert rate.per_second(160, 10) == 6
    assert rate.per_second(160, WINDOW) == 60 / WINDOW
    assert rate.per_second(160, 2 * WINDOW) == 0
