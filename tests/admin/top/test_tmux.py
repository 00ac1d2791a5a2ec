"""`kraft top` as a process in a real terminal of 80x24."""

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.pidfds import pidfd_open, pidfd_send_signal
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.tools, pytest.mark.cluster]

SCRIPT = """
before=$(stty -g)
sh -c 'echo $$ > pid; exec "$@"' sh "$@"
status=$?
test "$before" = "$(stty -g)" && echo "restored with status $status."
read line
"""
WITH_A_BUG = """
import cli.top.drawing.panes, kraft.__main__
del cli.top.drawing.panes.TablePane.reverse
kraft.__main__.main()
"""


class Tmux:
    """A tmux server of the test's own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def __call__(self, *words: str) -> str:
        command = ["tmux", "-u", "-f", os.devnull, "-S", self.folder / "socket", *words]
        return subprocess.check_output(command, encoding="utf-8", timeout=PATIENCE, cwd=self.folder)

    @property
    def pid(self) -> int:
        return int((self.folder / "pid").read_text())

    def start(self, *variables: str, program: tuple[str, str] = ("-m", "kraft")) -> None:
        words = ["env", "LC_ALL=C.UTF-8", *variables, sys.executable, *program, "top", "nodes"]
        self("new-session", "-d", "-x", "80", "-y", "24", "sh", "-c", SCRIPT, "sh", *words)
        self.sees("3/3 brokers")

    def sees(self, text: str) -> None:
        try:
            eventually(lambda: text in self("capture-pane", "-p"))
        except AssertionError as error:
            error.add_note(self("capture-pane", "-p"))
            raise

    def is_restored(self, status: int) -> None:
        self.sees(f"restored with status {status}.")
        assert self("display", "-p", "#{alternate_on} #{cursor_flag} #{wrap_flag}") == "0 1 1\n"


@pytest.fixture
def tmux(kraft_bootstrap, offline_cli, monkeypatch) -> Iterator[Tmux]:
    monkeypatch.setenv("KRAFT_BOOTSTRAP", kraft_bootstrap)
    for variable in ("COLUMNS", "LINES"):
        monkeypatch.delenv(variable, raising=False)
    with tempfile.TemporaryDirectory() as folder:  # the path of a socket must be short
        server = Tmux(Path(folder))
        yield server
        server("kill-server")


def test_keys_a_switch_of_context_and_ctrl_c(tmux, offline_cli, kraft_bootstrap) -> None:
    offline_cli("context add staging -b", kraft_bootstrap)
    tmux.start()
    tmux("send-keys", ":ctx", "Enter")
    tmux.sees("enter switch")
    tmux("send-keys", "Enter")
    tmux.sees("staging   ●")
    tmux("send-keys", ":brokers list", "Enter")
    tmux.sees("Done.")
    tmux("send-keys", "Escape")
    tmux.sees("WRITES")
    tmux("resize-window", "-x", "120", "-y", "30")
    tmux.sees("─" * 100 + "╮")
    tmux("send-keys", "C-c")
    tmux.is_restored(0)


def test_without_colour_and_without_utf_8(tmux) -> None:
    tmux.start("NO_COLOR=1", "LC_ALL=C")
    screen = tmux("capture-pane", "-p", "-e")
    codes = {int(code) for codes in re.findall(r"\x1b\[([\d;]+)m", screen) for code in codes.split(";")}
    assert screen.isascii()
    assert {7} <= codes <= {0, 1, 2, 4, 7, 39, 49}
    tmux("send-keys", "-H", "fc", "fc")
    eventually(lambda: tmux("send-keys", "1") or "WRITES" in tmux("capture-pane", "-p"))
    tmux("send-keys", "q")
    tmux.is_restored(0)


def test_sigterm_restores_the_terminal_and_tells_of_the_interrupted_command(tmux, offline_cli, name) -> None:
    offline_cli("topics create", name)
    (tmux.folder / "lines").write_text("x\n" * 10_000)
    tmux.start()
    tmux("send-keys", f":produce {name} --file lines --rate 10", "Enter")
    eventually(lambda: offline_cli("consume --exit", name).stdout)
    os.kill(tmux.pid, signal.SIGTERM)
    tmux.is_restored(128 + signal.SIGTERM)
    tmux.sees("interrupted: produce")


@pytest.mark.linux
def test_top_ends_when_its_terminal_is_gone(tmux) -> None:
    tmux.start()
    process = pidfd_open(tmux.pid)
    try:
        tmux("respawn-pane", "-k", "cat")
        assert select.select([process], [], [], PATIENCE)[0]
    finally:
        with contextlib.suppress(ProcessLookupError):
            pidfd_send_signal(process, signal.SIGKILL)
        os.close(process)


@pytest.mark.linux
def test_the_whole_screen_returns_after_ctrl_z(tmux) -> None:
    tmux.start()
    tmux("send-keys", "C-z")
    eventually(lambda: "(stopped)" in Path(f"/proc/{tmux.pid}/status").read_text())
    eventually(lambda: "? help" not in tmux("capture-pane", "-p"))
    os.kill(tmux.pid, signal.SIGCONT)
    tmux.sees("? help")


def test_a_bug_restores_the_terminal_and_prints_no_variables(tmux) -> None:
    tmux.start(program=("-c", WITH_A_BUG))
    tmux("send-keys", "S")
    tmux.is_restored(1)
    tmux.sees("AttributeError")
    assert "─ locals ─" not in tmux("capture-pane", "-p", "-S", "-")
