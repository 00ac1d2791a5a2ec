"""Rare but valid cases: big topics, large records, lost disks, lagging controllers."""

import subprocess
import sys
from pathlib import Path

import pytest
from rich.console import Console

from chaos.harness.clients.journal import parse_line
from chaos.harness.clients.tasks import ClientRole, Pace
from chaos.harness.clients.workloads import LARGE_CONFIGS, LARGE_SIZE, cast
from chaos.harness.command import RunText, parse_options
from chaos.harness.nemeses.registry import NEMESES, choose
from chaos.harness.nemeses.replaced import empty
from chaos.harness.options import HarnessOptions, OptionError
from chaos.harness.trial import HELD, run_chaos


def options_of(
    out: Path,
    *,
    nodes: str,
    nemesis: str,
    workload: str = "produce",
    duration: str = "1s",
    keep: bool = False,
) -> HarnessOptions:
    text = RunText(nodes, nemesis, duration, "1s", "1", workload, "kraft")
    return parse_options(text, 500, out, keep=keep)


def test_a_disk_is_emptied_and_its_directory_stays(tmp_path: Path) -> None:
    (tmp_path / "disk" / "topic-0").mkdir(parents=True)
    (tmp_path / "disk" / "topic-0" / "0.log").write_bytes(b"1")
    (tmp_path / "disk" / "meta.properties").write_text("node.id=1")
    (tmp_path / "other").mkdir()
    (tmp_path / "disk" / "link").symlink_to(tmp_path / "other")
    empty(tmp_path / "disk")
    assert list((tmp_path / "disk").iterdir()) == []
    assert (tmp_path / "other").is_dir()


def test_a_lost_disk_and_a_late_controller_need_two_others() -> None:
    assert NEMESES["replaced-disk"].refusal(3, 2) == "needs at least three brokers"
    assert NEMESES["controller-behind"].refusal(1, 3) == "needs at least three controllers"
    assert NEMESES["replaced-disk"].refusal(1, 3) is NEMESES["controller-behind"].refusal(3, 1) is None


def test_a_stalled_directory_does_not_go_with_replaced_disks() -> None:
    assert "stalled-directory" not in choose("all", 3, 3)
    with pytest.raises(OptionError, match="cannot be combined with replaced-disk"):
        choose("replaced-disk,stalled-directory", 3, 3)


@pytest.mark.xdist_group("processes")
@pytest.mark.long
def test_a_stalled_directory_does_not_starve_the_other_one(tmp_path: Path) -> None:
    if reason := NEMESES["stalled-directory"].refusal(1, 1):
        pytest.skip(reason)
    options = ["--nodes", "1+1", "--nemesis", "stalled-directory", "--for", "2s", "--every", "1s"]
    command = [sys.executable, "-m", "kraft", "chaos", "run", *options, "--workload", "produce"]
    done = subprocess.run(
        [*command, "--out", str(tmp_path / "out")], capture_output=True, text=True, check=False
    )
    assert done.returncode == HELD, done.stdout + done.stderr
    assert "stalled-directory" in done.stdout


def test_large_records_come_one_at_a_time_to_a_topic_that_takes_them(tmp_path: Path) -> None:
    options = options_of(tmp_path, nodes="1+1", nemesis="kill", workload="produce,large", duration="45s")
    people = cast(options, "127.0.0.1:1", tmp_path)
    large, small = (
        next(task for task in people.tasks if task.role is ClientRole.PRODUCE and task.topic == topic)
        for topic in ("large-kraft", "produced-kraft")
    )
    assert (large.size, large.records, small.records) == (LARGE_SIZE, 3, 500)
    assert people.configs == {"large-kraft": LARGE_CONFIGS}
    assert int(LARGE_CONFIGS["max.message.bytes"]) > LARGE_SIZE
    pace = Pace(large, 0.0)
    bursts = [pace.next_burst(now) for now in (0.0, 14.0, 16.0, 29.0, 31.0, 100.0)]
    assert [burst and burst[3] for burst in bursts] == [1, None, 1, None, 1, None]
    assert pace.finished


@pytest.mark.xdist_group("processes")
@pytest.mark.parametrize(
    ("nemesis", "nodes"),
    [
        ("big-topics", "1+1"),
        pytest.param("overload", "3+3", marks=pytest.mark.alone),
        pytest.param("overload-kill", "3+3", marks=pytest.mark.alone),
        ("over-quota", "1+1"),
        ("slow-uploads", "1+1"),
        ("replaced-disk", "1+3"),
        ("controller-behind", "3+1"),
        ("change-voters", "3+1"),
        ("lost-machine", "1+4"),
    ],
)
@pytest.mark.long
def test_a_cluster_gets_over_it(nemesis: str, nodes: str, tmp_path: Path) -> None:
    options = options_of(tmp_path / "out", nodes=nodes, nemesis=nemesis, duration="2s")
    with open(tmp_path / "output", "w+") as output:
        status = run_chaos(options, Console(file=output, width=200))
        output.seek(0)
        text = output.read()
    assert status == HELD, text
    assert nemesis in text


@pytest.mark.xdist_group("processes")
def test_large_records_are_read_back_whole(tmp_path: Path) -> None:
    options = options_of(
        tmp_path / "out", nodes="1+1", nemesis="kill", workload="large", duration="1s", keep=True
    )
    assert run_chaos(options, Console(quiet=True)) == HELD
    journal = tmp_path / "out" / "data" / "clients" / "read-back.journal"
    lines = [parse_line(line) for line in journal.read_text().splitlines()]
    assert sum(run.length for line in lines if line.kind == "P" for run in line.reads()) == 1
