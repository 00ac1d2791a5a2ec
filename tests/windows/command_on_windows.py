"""`kraft-node dev -- COMMAND` works on Windows."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import psutil

from tests.waiting import PATIENCE
from tests.windows.programs import running


def test_dev_runs_a_batch_file_in_a_cluster_and_returns_its_status(tmp_path: Path) -> None:
    """`npm` is such a file, and is called without its extension."""
    (tmp_path / "cluster.yaml").write_text("topics: {orders: {partitions: 2}}")
    (tmp_path / "check.cmd").write_text(
        "@echo off\nkraft produce orders\nkraft consume orders --exit\nexit /b %1\n", newline="\r\n"
    )
    ran = subprocess.run(
        ["kraft-node", "dev", "--port", "0", "--apply", "cluster.yaml", "--", "check", "7"],
        input="tea\n",
        capture_output=True,
        encoding="utf-8",
        cwd=tmp_path,
        check=False,
        timeout=2 * PATIENCE,
    )
    assert ran.returncode == 7, ran.stderr
    assert ran.stdout == "1 record written to orders, partition 0, offset 0\ntea\n"
    assert "applied: created 1 topic" in ran.stderr
    assert not Path(re.findall(r"data in (.*), removed", ran.stderr)[0]).exists()


def test_the_command_of_dev_ends_with_a_killed_dev(tmp_path: Path) -> None:
    program = "import os, threading; print('command pid', os.getpid(), flush=True); threading.Event().wait()"
    command = ["kraft-node", "dev", "--port", "0", "--", sys.executable, "-c", program]
    with running(command, tmp_path / "output", ready="command pid") as printed:
        processes = [psutil.Process(int(pid)) for pid in re.findall(r"pid (\d+)", printed)]
        assert len(processes) == 2, printed
    assert psutil.wait_procs(processes, timeout=PATIENCE)[1] == []
