"""Reports a failure as one line on stderr: `error: what failed: why. What to do.`"""

from __future__ import annotations

import sys

FAILURE = 1
"""Exit status of a command that was valid and failed."""
MISUSE = 2
"""Exit status for a mistake in the command line or the configuration."""

_PREFIX = "error: "


def complain(message: str, status: int = FAILURE, *, advice: str = "") -> int:
    """Print `message` (what failed: why), then `advice` (a sentence); returns `status`."""
    if advice and not message.endswith((".", "?")):
        message += "."
    print(_PREFIX + " ".join(f"{message} {advice}".split()), file=sys.stderr)
    return status


def complaints_in(log: str) -> list[str]:
    """The failures that another process has reported in its log, without their prefix."""
    return [line.removeprefix(_PREFIX) for line in log.splitlines() if line.startswith(_PREFIX)]
