"""Reports a failure as one line on stderr: `error: what failed: why. What to do.`"""

import sys

from kraft.process.printable import printable

FAILURE = 1
"""Exit status of a command that was valid and failed."""
MISUSE = 2
"""Exit status for a mistake in the command line or the configuration."""

_PREFIX = "error: "


def complaint(message: str, advice: str = "") -> str:
    """The line for `message` (what failed: why) and `advice` (a sentence)."""
    if advice and not message.endswith((".", "?")):
        message += "."
    return _PREFIX + printable(" ".join(f"{message} {advice}".split()))


def complain(message: str, status: int = FAILURE, *, advice: str = "") -> int:
    """Print a `complaint`; returns `status`."""
    print(complaint(message, advice), file=sys.stderr)
    return status


def complaints_in(log: str) -> list[str]:
    """The failures that another process has reported in its log, without their prefix."""
    return [line.removeprefix(_PREFIX) for line in log.splitlines() if line.startswith(_PREFIX)]
