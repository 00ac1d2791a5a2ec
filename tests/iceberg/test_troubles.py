"""A table that cannot be written says why in each view, stops no producer, and goes on afterwards."""

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from kafkawire.private.iceberg import NO_EXTRA
from kraft.admin.operations.iceberg import sql
from kraft.admin.operations.iceberg.tables import find_table
from kraft.admin.operations.topics.changes import create_topic
from kraft.server.iceberg import supervisor
from kraft.server.metrics.catalogue import IcebergMetrics, metrics_of
from tests.admin.mirror_views.scenes import send
from tests.admin.support import CommandRunner
from tests.bucket.admin.conftest import bare, cli, folder, site  # noqa: F401
from tests.iceberg.lakes import running_lake
from tests.waiting import PATIENCE, equal_to, eventually, until

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("iceberg troubles")]


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(tmp_path_factory.mktemp("lake")) as running:
        yield running


def metrics(lake, topic):
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(lake.url().replace("/iceberg", "/metrics"), timeout=PATIENCE) as response:
        found = re.findall(rf'(?m)^(kraft_iceberg_\w+){{topic="{topic}"}} (\S+)', response.read().decode())
    return {name: float(value) for name, value in found}


def test_a_store_that_is_away_shows_in_each_view(lake):
    topic = lake.topic("iceberg.commit.interval.ms=100")
    lake.flush(topic)
    away = lake.folder.rename(lake.folder.with_name("away"))
    lake.produce(topic, {"n": 1})
    assert str(lake.folder) in lake.problem(topic)
    assert "failing" in lake.kraft("iceberg status", status=3).stdout
    assert (
        str(lake.folder) in lake.kraft("iceberg flush --wait 1ms", topic, status=None).stderr.splitlines()[-1]
    )
    assert "iceberg-problem" in str(lake.json("doctor --observe 0s", status=None)["findings"])
    seen = eventually(lambda: metrics(lake, topic), lambda found: found["kraft_iceberg_failing"])
    assert seen.keys() == {metric.spelling("strimzi").name for metric in metrics_of(IcebergMetrics).values()}
    assert seen["kraft_iceberg_lag"] == 1
    away.rename(lake.folder)
    assert lake.rows(topic) == [{"n": 1}]
    eventually(lambda: metrics(lake, topic)["kraft_iceberg_lag"], equal_to(0))


def test_a_writer_waits_for_a_slow_commit_and_piles_up_no_files(tmp_path):
    """redpanda 31419. With two brokers, the controller is a process of its own."""
    with running_lake(tmp_path, 2) as lake:
        topic = lake.topic("iceberg.commit.interval.ms=100")
        lake.flush(topic)
        before = len(list(lake.folder.glob("iceberg/*/data/*")))
        controller = lake.nodes.processes[lake.nodes.plan.nodes[0].node_id]
        broker = 1 if lake.writer_pids(1) else 2
        os.kill(writer := lake.writer_pids(broker)[-1], signal.SIGSTOP)
        lake.produce(topic, {"n": 1})
        controller.pause()
        os.kill(writer, signal.SIGCONT)
        log = lake.nodes.processes[broker].log_path
        try:
            eventually(lambda: re.search(f"iceberg.problem.*{topic}", log.read_text()))
            assert len(list(lake.folder.glob("iceberg/*/data/*"))) <= before + 2
        finally:
            controller.resume()
        assert lake.column(topic, "n") == [1]


@pytest.mark.linux
def test_the_broker_loads_no_arrow(lake):
    lake.flush(lake.topic())
    libraries = {
        pid: Path(f"/proc/{pid}/maps").read_text()
        for pid in (lake.nodes.processes[1].pid, *lake.writer_pids())
    }
    assert ["libarrow" in maps for maps in libraries.values()] == [False, True]


async def test_without_the_extra_each_command_names_it(site, monkeypatch):  # noqa: F811
    for module in (supervisor, sql):
        monkeypatch.setattr(module, "_LIBRARIES", ("no_such_library",))
    await create_topic(site, "events", partitions=1, configs={"iceberg.enable": "true"})
    await send(site, "events", "a")
    await until(lambda: find_table(site, "events"), lambda table: table and NO_EXTRA in (table.problem or ""))
    for line, extra in (("iceberg flush events --wait 1ms", "iceberg"), ("sql 'from events'", "sql")):
        assert (
            f"kraft-node[{extra}]" in (await CommandRunner().run(line, status=None)).stderr.splitlines()[-1]
        )


async def test_sql_on_a_topic_needs_no_library_for_iceberg(site):  # noqa: F811
    await create_topic(site, "plain", partitions=1, configs={"cleanup.policy": "compact"})
    for value in ('{"cents": 1}', '{"cents": 450}'):
        await CommandRunner().run("produce plain --key ann", value)
    program = "import sys; sys.modules['pyiceberg'] = None; from kraft.__main__ import main; main()"
    query = "sql", "select sum(cents)::int as cents from plain", "-o", "json"
    printed = await asyncio.to_thread(subprocess.check_output, [sys.executable, "-c", program, *query])
    assert json.loads(printed) == [{"cents": 450}]


def test_a_lost_file_fails_a_flush_until_its_advice_is_followed(lake):
    topic = lake.topic()
    before = set(lake.folder.glob("iceberg/*/data/*"))
    lake.produce(topic, {"n": 1}, {"n": 2})
    lake.flush(topic)
    lake.produce(topic, {"n": 2.5})
    assert lake.column(topic, "n") == [1, 2, None]
    assert lake.sql(f"select sum(n) as n, sum(n_double) as rest from {topic}") == [{"n": 5.5, "rest": 2.5}]
    for path in set(lake.folder.glob("iceberg/*/data/*")) - before:
        path.unlink()
    assert lake.kraft("iceberg flush --wait 1ms", topic, status=None).status != 0
    (advice,) = re.findall("`kraft (.+)`", lake.problem(topic))
    assert "kraft iceberg drop" in lake.kraft("sql", f"from {topic}", status=None).stderr
    lake.kraft(advice, "--execute", "--yes")
    assert lake.column(topic, "n") == [1, 2, 2.5]


def test_the_writer_starts_although_the_brokers_working_directory_is_gone(tmp_path):
    (gone := tmp_path / "gone").mkdir()
    program = "import os; os.rmdir(os.getcwd()); import kraft.server.iceberg.child"
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-P", "-c", program], cwd=gone, env=environment, check=True)
