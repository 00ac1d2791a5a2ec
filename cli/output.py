"""Prints plain lines. The reader of stdout may go away: a closed terminal, or `| head`."""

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
    try:
        print(printable(line, keep="\n"), file=sys.stderr, flush=True)
    except OSError:
        _drop_unwritten_remarks()


def _drop_unwritten_remarks() -> None:
    """Empty the buffer of stderr, or Python would fail to flush it at exit, and exit with 120.

    The descriptor stays as it is, because a user's command may inherit it.
    """
    descriptor = sys.stderr.fileno()
    original = os.dup(descriptor)
    try:
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), descriptor)
        sys.stderr.flush()
    finally:
        os.dup2(original, descriptor)
        os.close(original)
