"""Reports the outcomes of steps from the Python scripts."""

import json
import time
from collections.abc import Callable, Mapping

from kafkawire.errors import ErrorCode

TIMEOUT = 30.0
"""Timeout for any operation, in seconds."""


class Unsupported(Exception):  # noqa: N818 - a fact about the library, not an error
    """The library does not support the step; the message says why."""


class Unexpected(Exception):  # noqa: N818 - a step's finding, not an error in the script
    """A check failed; the message says which."""


def print_library(name: str, version: str) -> None:
    """Print the first line, which names the library."""
    print(json.dumps({"library": name, "version": version}), flush=True)


def run_step(step: str, do: Callable[[], str | None], code: Callable[[BaseException], int | None]) -> None:
    """Run a step and print its outcome. `code` extracts the Kafka error code from a library exception."""
    outcome, detail = _outcome(do, code)
    print(json.dumps({"step": step, "outcome": outcome, "detail": detail}), flush=True)


def print_lacking(reasons: Mapping[str, str]) -> None:
    """Report these steps as unsupported, each with its reason."""
    for step, reason in reasons.items():
        print(json.dumps({"step": step, "outcome": "unsupported", "detail": reason}), flush=True)


def _outcome(do: Callable[[], str | None], code: Callable[[BaseException], int | None]) -> tuple[str, str]:
    try:
        return "ok", do() or ""
    except Unsupported as reason:
        return "unsupported", str(reason)
    except Unexpected as what:
        return "failed", str(what)
    except Exception as error:  # noqa: BLE001 - the root of every step; later steps must still run
        found = code(error)
        if found is None:
            return "failed", f"{type(error).__name__}: {error}"
        return ErrorCode(found).name, str(error)


def expect(what: str, found: object, wanted: object) -> None:
    """Raises Unexpected unless both are equal."""
    if found != wanted:
        raise Unexpected(f"{what}: {found!r}, should be {wanted!r}")


def refused(what: str) -> Unexpected:
    """The exception to raise when an expected error did not occur."""
    return Unexpected(f"{what} was not refused")


class Deadline:
    """Bounds a loop: `while deadline.left("members"): …`."""

    def __init__(self, seconds: float = TIMEOUT) -> None:
        self._end = time.monotonic() + seconds
        self._seconds = seconds

    def left(self, waiting_for: str) -> bool:
        """Return True, or raise Unexpected after the deadline."""
        if time.monotonic() >= self._end:
            raise Unexpected(f"{waiting_for}: timed out after {self._seconds:g} s")
        return True
