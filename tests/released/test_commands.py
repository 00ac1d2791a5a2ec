"""Scripts of 20c9c22 that use every command and flag."""

import asyncio
import json
import os
import re
import shutil
import subprocess
import sys
from datetime import datetime
from importlib.metadata import version
from pathlib import Path

import pytest
from typer.testing import CliRunner

from cli.app import app
from kraft.client.cluster import Broker, ClusterClient, ClusterOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from tests.cli.dev_process import bootstrap_in, dev_cluster
from tests.released.running_node import OFFERED, PATIENCE, RunningNode

pytestmark = pytest.mark.cluster


@pytest.fixture(autouse=True)
def plain_environment(
    no_settings_from_outside: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("FORCE_COLOR", raising=False)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")


def output_of(line: str, status: int = 0) -> str:
    """Run a line of `kraft` in this process."""
    result = CliRunner().invoke(app, line.split()[1:], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.stdout


def in_bash(line: str, home: Path, status: int = 0) -> str:
    """Run a line as a child of bash, which the completion flags detect."""
    command = ["bash", "-c", f'"$0" -m {line}; exit $?', sys.executable]
    environment = os.environ | {"HOME": str(home)}
    done = subprocess.run(command, cwd=home, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_topics_and_the_cluster(node: RunningNode, monkeypatch: pytest.MonkeyPatch) -> None:
    async def create_an_internal_topic() -> None:
        async with ClusterClient(address) as cluster:
            await Coordinator(cluster, CoordinatorType.GROUP, "billing").connection()

    address = node.bootstrap
    asyncio.run(create_an_internal_topic())
    created = output_of(
        f"kraft topics create orders --bootstrap-server {address} "
        "--partitions 2 --replication-factor 1 --config retention.ms=1000"
    )
    assert created == "created orders\n"
    described = output_of(f"kraft topics describe orders --bootstrap-server {address}").splitlines()
    assert described[:2] == ["orders  2 partitions", "  retention.ms=1000"]
    assert [row.split()[:3] for row in described[3:]] == [["orders", "0", "7"], ["orders", "1", "7"]]
    assert (
        "__consumer_offsets"
        in output_of(f"kraft topics list --internal --bootstrap-server {address}").splitlines()
    )
    overview = output_of(f"kraft cluster --bootstrap-server {address}").split()
    assert {node.settings["cluster.id"], address, "north"} <= set(overview)

    monkeypatch.setenv("KRAFT_BOOTSTRAP", address)
    assert set(output_of("kraft topics list --no-internal").splitlines()) & {
        "orders",
        "__consumer_offsets",
    } == {"orders"}
    assert output_of(f"kraft topics delete orders --bootstrap-server {address}") == "deleted orders\n"
    output_of("kraft topics delete orders", status=1)


def test_the_version() -> None:
    assert output_of("kraft --version") == f"{version('kraft-node')}\n"


async def test_a_node_from_flags(tmp_path: Path) -> None:
    node = RunningNode(tmp_path)
    with node.running(
        "kraft run --node-id 3 --role broker,controller --log-dirs data --log-format json --ready-fd 1 "
        f"--listeners PLAINTEXT://{node.bootstrap} --advertised-listeners PLAINTEXT://localhost:{node.port} "
        f"--node-listener {node.listener} --controller-quorum-voters 3@{node.listener} "
        f"--set cluster.secret={'0' * 32} --set broker.session.timeout.ms=60000"
    ):
        async with ClusterClient(node.bootstrap, ClusterOptions("released", PATIENCE, PATIENCE)) as cluster:
            await cluster.refresh()
            assert cluster.brokers == {3: Broker(3, "localhost", node.port)}
    assert "node.id=3" in (tmp_path / "data" / "meta.properties").read_text()
    events = {each["event"]: each for each in map(json.loads, node.log.read_text().splitlines())}
    ready = events["node.ready"]
    assert ready.items() >= {"level": "info", "from": "node", "node": 3, "node_": node.listener}.items()
    assert ready["kafka"].endswith(f":{node.port}")
    assert datetime.fromisoformat(ready["at"]).tzname() == "UTC"


@pytest.mark.long
def test_a_development_cluster(tmp_path: Path) -> None:
    line = "kraft dev --controllers 1 --brokers 2 --port 0 --data-dir kept --set num.partitions=3"
    with dev_cluster(*line.split()[2:], temporary=tmp_path) as (process, said):
        output_of(f"kraft topics create orders --bootstrap-server {bootstrap_in(said)}")
        assert "3 partitions" in output_of(
            f"kraft topics describe orders --bootstrap-server {bootstrap_in(said)}"
        )
    assert process.returncode == 0
    nodes = {path.parent.name for path in tmp_path.glob("kept/*/meta.properties")}
    assert nodes == {"controller-101", "broker-1", "broker-2"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("show", "install"),
    [
        ("kraft --show-completion", "kraft --install-completion"),
        ("chaos --show-completion", "chaos --install-completion"),
    ],
)
def test_completion(show: str, install: str, tmp_path: Path) -> None:
    in_bash(install, tmp_path)
    (script,) = tmp_path.glob(".bash_completions/*")
    assert script.read_text().strip() == in_bash(show, tmp_path).strip()


@pytest.mark.long
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("chaos sim --layer replication --seed 3 --histories 2 --jobs 1 --no-trace", "2 histories, 0 failed"),
        ("chaos sim --seed 2 --length 0.1 --without kill --trace", "seed 2 held"),
        ("chaos sim --seed 2 --length 0.1 --shrink", "does not fail"),
        ("chaos mutants --only acknowledge-before-isr --first 1 --within 500 --jobs 1 --markdown", "| seed "),
        ("chaos mutants --only acknowledge-before-isr --no-markdown", "found  replication"),
    ],
)
def test_simulations(line: str, expected: str, tmp_path: Path) -> None:
    assert expected in in_bash(line, tmp_path)


@pytest.mark.long
def test_a_trial_keeps_its_data(tmp_path: Path) -> None:
    line = (
        "chaos run --nodes 1+1 --nemesis kill --for 1s --every 8s --seed 1 --records 100 "
        "--workload produce --clients kraft --out trial --no-keep --keep"
    )
    assert re.search(r"^acknowledged +100$", in_bash(line, tmp_path), re.MULTILINE)
    assert {"report.html", "data"} <= {path.name for path in (tmp_path / "trial").iterdir()}


@pytest.mark.long
def test_a_history_with_every_event_is_judged(tmp_path: Path) -> None:
    shutil.copy(OFFERED / "history.jsonl", tmp_path)
    verdict = " ".join(in_bash("chaos check history.jsonl", tmp_path).split())
    assert verdict == "sent 2 acknowledged 2 refused 0 read 2 transactions 1 offset commits 1 HELD"


@pytest.mark.long
def test_the_demo_reads_its_input(tmp_path: Path) -> None:
    """`tests/cluster/test_demo.py` runs the whole demo with the same flags."""
    assert "absent.txt" in in_bash("chaos demo --input absent.txt --data-dir data", tmp_path, status=1)
