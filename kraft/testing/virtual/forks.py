"""Runs a function in a forked process, so that the caller's memory stays unchanged."""

import os
import traceback
import warnings
from collections.abc import Callable
from typing import NoReturn

from kraft.system import IS_LINUX, posix
from kraft.system.parent_exit import die_with_parent

Finish = Callable[[bytes], NoReturn]
"""Sends the result to the parent, and ends the process without running finalizers."""

_UNSAFE_FORK = (
    "This simulated test runs in a forked process, where the system libraries of macOS can crash. Run the "
    "test with pytest or unittest and without SIMULATION_START_METHOD=fork, or replace the code that uses "
    "those libraries with a fake."
)


class ForkedCall:
    """A child process that runs `work`, which ends by calling `Finish`. The child dies with the parent."""

    def __init__(self, work: Callable[[Finish], object]) -> None:
        reading, writing = os.pipe()
        parent = os.getpid()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # pytest-xdist has an idle thread
            self._pid = posix.os.fork()
        if not self._pid:
            os.close(reading)
            _run_child(work, parent, writing)
        os.close(writing)
        self._pipe = os.fdopen(reading, "rb")

    def fileno(self) -> int:
        """A descriptor that becomes readable when the child finishes."""
        return self._pipe.fileno()

    def result(self) -> bytes:
        """Wait for the child. Raises ChildProcessError if the child raised an exception or died."""
        try:
            with self._pipe:
                result = self._pipe.read()
        except BaseException:
            os.kill(self._pid, posix.signal.SIGKILL)
            raise
        finally:
            code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        if code or not result:
            raise ChildProcessError(result.decode() or _describe_death(code))
        return result


def _describe_death(code: int) -> str:
    problem = f"the process exited with code {code} and no result"
    has_crashed = code < 0
    return f"{problem}. {_UNSAFE_FORK}" if has_crashed and not IS_LINUX else problem


def _avoid_system_proxies() -> None:
    """Keep HTTP clients from asking macOS for its proxies, which crashes a forked process.

    `urllib.request` asks only if the environment says nothing of proxies. Its manual advises this value.
    """
    if not any(text and name.lower().endswith("_proxy") for name, text in os.environ.items()):
        os.environ["no_proxy"] = "*"


def _run_child(work: Callable[[Finish], object], parent: int, pipe: int) -> NoReturn:
    def finish(result: bytes, code: int = 0) -> NoReturn:
        with os.fdopen(pipe, "wb") as file:
            file.write(result)
        os._exit(code)

    try:
        die_with_parent(parent)
        if not IS_LINUX:
            _avoid_system_proxies()
        work(finish)
    except BaseException:  # noqa: BLE001 - the root of the child, which must never return into the parent's code
        finish(traceback.format_exc().encode(errors="replace"), 1)
    finally:
        os._exit(1)
