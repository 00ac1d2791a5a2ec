"""Follows the tutorial from top to bottom, as its reader does.

A `python` block is saved under the name that the text before it gives. An `sh` block has commands that must
succeed. A `console` block has commands with their output. The `bash` block, which installs, does not run.
"""

import io
import json
import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from tests.admin.support import isolate
from tests.cli.dev_process import bootstrap_in, dev_cluster
from tests.docs.command_lines import TUTORIAL
from tests.waiting import PATIENCE, eventually

BROKERS = "localhost:9092,localhost:9093,localhost:9094"
BLOCK = re.compile(r"(?P<prose>.*?)^```(?P<language>\w+)\n(?P<code>.*?)^```$", re.MULTILINE | re.DOTALL)


def kraft(*arguments):
    out = io.StringIO()
    err = io.StringIO()
    assert run(list(arguments), Terminal(out, err, io.StringIO())) == 0, (arguments, err.getvalue())
    assert "warning" not in err.getvalue(), arguments
    return out.getvalue()


def partition_of_orders():
    topic = json.loads(kraft("topics", "describe", "orders", "-o", "json"))
    return topic["partitions"][0]


class Reader:
    """Types the tutorial's lines. The cluster has free ports in place of the page's ports."""

    def __init__(self, stack, monkeypatch):
        self._stack = stack
        self._monkeypatch = monkeypatch
        self._printed_by_dev = []

    def save(self, name, code):
        Path(name).write_text(code.replace(BROKERS, bootstrap_in(self._printed_by_dev)))

    def enter(self, line):
        """Run one line, and return its output."""
        match shlex.split(line.replace("$PWD", str(Path.cwd()))):
            case ["kraft-node", "dev", *flags]:
                _, self._printed_by_dev = self._stack.enter_context(dev_cluster(*flags, temporary=Path.cwd()))
            case ["export", assignment]:
                assignment = assignment.replace(BROKERS, bootstrap_in(self._printed_by_dev))
                self._monkeypatch.setenv(*assignment.split("="))
            case ["kill", "-9", "PID"]:
                self._kill_leader()
            case ["kraft", *arguments]:
                return kraft(*arguments)
            case ["python", program]:
                command = [sys.executable, program]
                done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE)
                assert done.returncode == 0, done.stderr
                assert [line for line in done.stderr.splitlines() if "dropped the milk" not in line] == []
                return done.stdout
            case _:
                pytest.fail(f"unknown command: {line}")
        return ""

    def _kill_leader(self):
        leader = partition_of_orders()["leader"]
        (pid,) = re.findall(rf"broker-{leader} +pid (\d+)", "".join(self._printed_by_dev))
        os.kill(int(pid), signal.SIGKILL)
        eventually(
            partition_of_orders, lambda now: now["leader"] not in (leader, None, -1), despite=AssertionError
        )


@pytest.mark.cluster
@pytest.mark.long
def test_the_tutorial_works_as_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    isolate(monkeypatch, tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    with ExitStack() as stack:
        reader = Reader(stack, monkeypatch)
        for prose, language, code in BLOCK.findall(TUTORIAL.read_text(encoding="utf-8")):
            if language == "python":
                reader.save(re.findall(r"`(\w+\.py)`", prose)[-1], code)
            elif language == "sh":
                for line in code.splitlines():
                    reader.enter(line)
            else:
                for session in code.split("$ ")[1:]:
                    line, *shown = session.splitlines()
                    # A queue's tasks have no order.
                    assert sorted(reader.enter(line).splitlines()) == sorted(shown), line
        assert len(reader.enter("kraft consume orders --exit").splitlines()) == 4
