"""`dev` and the test kit share their timings. The user's settings win, and a flag gives Kafka's."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from cli.dev import DevOptions
from cli.dev.planning import prepare_cluster
from kraft.launch import forking
from kraft.launch.development import DEVELOPMENT_SETTINGS, KAFKA_TIMINGS
from kraft.testing.real.layout import checked_layout
from tests.cli.compose.files import file_of, kafka, planned, settings_of
from tests.cli.dev_process import bootstrap_in, dev_cluster, pids_in
from tests.waiting import PATIENCE

ROOT = Path(__file__).parents[2]
DELAY = "group.initial.rebalance.delay.ms"


def of_dev(folder, given, kafka_timings):
    assignments = tuple(f"{key}={value}" for key, value in given.items())
    options = DevOptions(1, 1, None, 0, assignments, kafka_timings=kafka_timings)
    return prepare_cluster(options, folder, print).cluster.settings


def of_compose(folder, given, kafka_timings):
    service = kafka(**{key.upper().replace(".", "_"): value for key, value in given.items()})
    (prepared,), _ = planned(folder, file_of(kafka=service), kafka_timings=kafka_timings)
    return settings_of(prepared)


def of_fixture(_folder, given, kafka_timings):
    return dict(checked_layout(1, 1, given, "127.0.0.1", kafka_timings=kafka_timings).settings)


@pytest.mark.parametrize("given", [{}, {DELAY: "7"}])
@pytest.mark.parametrize("kafka_timings", [False, True])
@pytest.mark.parametrize("settings_for", [of_dev, of_compose, of_fixture])
def test_the_timings_are_defaults(tmp_path, settings_for, kafka_timings, given):
    settings = settings_for(tmp_path, given, kafka_timings)
    timings = {key: settings[key] for key in settings.keys() & {*DEVELOPMENT_SETTINGS, *KAFKA_TIMINGS}}
    assert timings == {**(KAFKA_TIMINGS if kafka_timings else DEVELOPMENT_SETTINGS), **given}
    assert settings["log.flush.single.copy.enable"] == "false"


def test_the_manual_lists_the_timings():
    section = (ROOT / "docs/dev.md").read_text().partition("\n## Settings that shorten waits")[2]
    rows = re.findall(r"^\| (`.*`) \| (\w+) \|", section.partition("\n## ")[0], re.MULTILINE)
    listed = {key: value for keys, value in rows for key in re.findall(r"`(.*?)`", keys)}
    assert listed == DEVELOPMENT_SETTINGS


@pytest.mark.cluster
def test_the_flag_reaches_the_brokers(tmp_path):
    with dev_cluster("--kafka-timings", temporary=tmp_path) as (_, printed):
        admin = AdminClient({"bootstrap.servers": bootstrap_in(printed)})
        (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
        configs = described.result(PATIENCE)
    assert (configs[DELAY].value, configs["short.waits.enable"].value) == ("3000", "false")


@pytest.mark.cluster
@pytest.mark.linux
@pytest.mark.parametrize("flags", [(), ("--data-dir", "data"), ("--data-dir=data",)])
def test_one_server_forks_the_nodes_and_only_kept_data_are_synced(tmp_path, flags):
    with dev_cluster(*flags, temporary=tmp_path) as (dev, printed):
        (node,) = pids_in(printed)
        (server,) = Path(f"/proc/{dev.pid}/task/{dev.pid}/children").read_text().split()
        assert Path(f"/proc/{server}/task/{server}/children").read_text().split() == [str(node)]
        assert (forking.NO_SYNCS in Path(f"/proc/{node}/cmdline").read_text()) == (not flags)


@pytest.mark.linux
def test_a_server_without_syncs_is_not_used_for_kept_data(monkeypatch):
    monkeypatch.setattr(forking, "_started_ahead", [forking.ForkServer(syncs=False)])
    with forking.fork_server(syncs=True) as forks:
        assert forks.syncs


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("module", "unwanted"),
    [("kraft.launch.forking", {"asyncio", "msgspec"}), ("cli.dev", {"aiohttp", "logstore.log", "kraft.sdk"})],
)
def test_the_start_imports_no_code_of_the_nodes(module, unwanted):
    program = f"import sys, {module}; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", program], text=True, cwd=ROOT).split()
    assert unwanted.intersection(imported) == set()
