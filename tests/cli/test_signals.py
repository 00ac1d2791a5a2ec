"""Signals that reach a node or a command before its event loop runs."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.dev_process import KRAFT

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize(
    ("ignored", "sent", "stops"),
    [("TERM", signal.SIGTERM, True), ("TERM", signal.SIGINT, True), ("HUP", signal.SIGHUP, False)],
    ids=["as PID 1", "Ctrl-C", "under nohup"],
)
def test_a_signal_while_the_configuration_is_read(
    tmp_path: Path, ignored: str, sent: signal.Signals, stops: bool
) -> None:
    """The kernel drops an ignored signal, just as it drops a signal for which PID 1 has no handler."""
    pipe = tmp_path / "server.properties"
    os.mkfifo(pipe)
    command = ["env", f"--ignore-signal={ignored}", *KRAFT, "run", "--config", pipe]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as node:
        with pipe.open("w") as configuration:  # returns when the node has opened the other end
            print("node.id=none", file=configuration, flush=True)
            node.send_signal(sent)
        _, errors = node.communicate(timeout=30)
    assert (node.returncode, bool(errors)) == ((0, False) if stops else (2, True)), errors


def test_sigterm_ends_a_command_that_is_pid_1(tmp_path: Path) -> None:
    pipe = tmp_path / "server.properties"
    os.mkfifo(pipe)
    program = "import os, kraft.__main__ as program; os.getpid = lambda: 1; program.main()"
    command = ["env", "--ignore-signal=TERM", sys.executable, "-c", program, "configs", "check", pipe]
    with subprocess.Popen(command) as process, pipe.open("w"):
        process.terminate()
    assert process.returncode == 128 + signal.SIGTERM
