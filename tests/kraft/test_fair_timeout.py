"""A timeout for other processes ends a hang, and no work on an overloaded machine."""

import os
import sys
from pathlib import Path

import pytest

from kraft.launch.children import ManagedProcess, StartError
from kraft.process import fair_timeout
from kraft.process.fair_timeout import counted_seconds
from kraft.process.readiness import NodeAddresses, ready_line
from kraft.system.activity import Activity


@pytest.mark.parametrize(
    ("after", "counted"),
    [
        ({1: Activity(False, 5.0)}, 1.0),
        ({1: Activity(True, 6.0)}, 1.0),
        ({1: Activity(True, 5.25)}, 0.25),
        ({1: Activity(False, 5.0), 2: Activity(True, 7.0)}, 0.0),
        ({}, 1.0),
    ],
    ids=["sleeps", "spins", "starves", "waits for a starving process", "is unknown"],
)
def test_only_waits_for_a_cpu_or_a_disk_do_not_count(after: dict[int, Activity], counted: float) -> None:
    assert counted_seconds(1.0, {1: Activity(True, 5.0), 2: Activity(True, 7.0)}, after) == counted


def child(source: str, directory: Path) -> ManagedProcess:
    return ManagedProcess("child", [sys.executable, "-c", source], directory / "log")


@pytest.mark.cluster
async def test_a_start_outlasts_its_timeout_while_the_process_gets_no_cpu(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fair_timeout, "activities", lambda pids: dict.fromkeys(pids, Activity(True, 0.0)))
    addresses = NodeAddresses(1, ("here", 1))
    announce = f"os.write(int(sys.argv[2]), {ready_line(addresses).encode()})"
    process = child(f"import os, select, sys; select.select([], [], [], 0.2); {announce}", tmp_path)
    assert await process.start(timeout=0.02) == addresses
    await process.wait()


@pytest.mark.cluster
async def test_a_start_that_spins_is_ended(tmp_path: Path) -> None:
    with pytest.raises(StartError, match="was not ready in time"):
        await child("while True: pass", tmp_path).start(timeout=0.1)


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_running_process_has_work_and_cpu_time() -> None:
    before = sum(os.times()[:2])
    activity = fair_timeout.activities([os.getpid()])[os.getpid()]
    assert activity.has_work
    assert before - 0.02 <= activity.cpu_seconds <= sum(os.times()[:2]) + 0.02
