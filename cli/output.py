"""Prints plain lines. The reader of stdout may go away: a closed terminal, or `| head`."""

from __future__ import annotations

import contextlib
import os
import sys

from kraft.process.printable import printable


def discard_output() -> None:
    """Send further output nowhere, including the buffer that Python flushes at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def announce(line: str) -> None:
    """Print a line at once, and carry on if stdout is closed."""
    try:
        print(printable(line, keep="\n"), flush=True)
    except OSError:
        discard_output()


def remark(line: str) -> None:
    """Like `announce`, on stderr."""
    with contextlib.suppress(OSError):
        print(printable(line, keep="\n"), file=sys.stderr, flush=True)
