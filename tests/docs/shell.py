"""Runs lines in a real bash, whose `kraft` hands each call to the test's process: no interpreter starts."""

import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from cli.terminal.streams import Terminal
from tests.docs.command_lines import PROGRAMS
from tests.docs.wrapping import WIDTH

ON_SCREEN = "ON_SCREEN=1"
"""Before a call, lets it print as on a terminal."""

_RELAY = """#!/usr/bin/env bash
call=$(mktemp -d "$0.XXXXXX")
printf '%s\\0' "$@" > "$call/arguments"
env -0 > "$call/environment"
cat > "$call/stdin"
mkfifo "$call/done"
echo "$call" >&"$CALLS"
read -r < "$call/done"
cat "$call/stdout" || true
"""

Program = Callable[[list[str], Terminal], int]


def run_lines(lines: Sequence[str], folder: Path, program: Program) -> list[str]:
    """Run `lines` in the current directory, and assert that each command succeeds. `folder` is scratch.

    Returns what each call with ON_SCREEN has shown.
    """
    screens: list[str] = []
    for name in PROGRAMS:
        (folder / name).write_text(_RELAY)
        (folder / name).chmod(0o700)
    read_end, write_end = os.pipe()
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "CALLS": str(write_end)}
    with (
        open(read_end) as calls,
        subprocess.Popen(
            ["bash", "-exo", "pipefail", "-c", "\n".join(lines)],
            env=environment,
            stdin=subprocess.DEVNULL,
            pass_fds=[write_end],
            start_new_session=True,
        ) as bash,
    ):
        os.close(write_end)
        try:
            for call in calls:
                _serve(Path(call.rstrip()), program, screens)
        except BaseException:
            os.killpg(bash.pid, signal.SIGKILL)
            raise
    assert bash.returncode == 0
    return screens


def _serve(call: Path, program: Program, screens: list[str]) -> None:
    arguments, variables = (
        os.fsdecode((call / name).read_bytes()).split("\0")[:-1] for name in ("arguments", "environment")
    )
    with (
        open(call / "stdout", "w", encoding="utf-8") as out,
        open(call / "stderr", "w", encoding="utf-8") as err,
        open(call / "stdin", encoding="utf-8") as stdin,
        pytest.MonkeyPatch.context() as patch,
    ):
        for variable in variables:
            if variable.startswith("KRAFT_"):
                patch.setenv(*variable.split("=", 1))
        is_on_screen = ON_SCREEN in variables
        terminal = Terminal(out, out if is_on_screen else err, stdin)
        if is_on_screen:
            terminal.is_screen = True
            terminal.fits_tables = True
            terminal.width = WIDTH
        status = program(arguments, terminal)
    if is_on_screen:
        screens.append((call / "stdout").read_text("utf-8"))
    assert status == 0, (
        arguments,
        (call / "stderr").read_text("utf-8"),
        (call / "stdout").read_text("utf-8"),
    )
    (call / "done").write_text("\n")
