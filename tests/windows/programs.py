"""Runs a program in the background of a test."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.waiting import PATIENCE, eventually


@contextlib.contextmanager
def running(command: list[str], screen: Path, ready: str) -> Iterator[str]:
    """Start a program, and wait for the text `ready` in its output. The program is killed at the end."""
    with screen.open("wb") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        printed = eventually(
            lambda: screen.read_text(encoding="utf-8", errors="replace"),
            lambda text: ready in text or process.poll() is not None,
        )
        assert process.poll() is None, printed
        yield printed
    finally:
        process.kill()
        process.wait(PATIENCE)
