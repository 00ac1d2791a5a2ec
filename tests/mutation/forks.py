"""Runs tests in forks of a process that has imported and collected them."""

import contextlib
import multiprocessing
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from multiprocessing.connection import Connection

import pytest

from chaos.simulation.layers import run_seeds

IDLE_SECONDS = 60
"""A test that waits for ever uses no CPU. It hangs after so many seconds, plus thrice its CPU limit."""
HANGS = "hangs"


@dataclass(frozen=True)
class Run:
    """One test's run."""

    test: str
    seconds: float
    """Of CPU, with those of the test's own forks."""
    problem: str | None
    observed: object = None


class Tests:
    """The collected tests, and the simulated histories, by names such as `quorum::7`. A pytest plugin."""

    def __init__(self, items: list[pytest.Item], seeds: Mapping[str, int]) -> None:
        self._items = {item.nodeid: item for item in items}
        self._problem: str | None = None
        histories = [f"{layer}::{seed}" for layer, count in seeds.items() for seed in range(count)]
        self.names = [*self._items, *histories]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and self._problem is None:
            crash = getattr(report.longrepr, "reprcrash", None)
            self._problem = crash.message if crash else str(report.longrepr)

    def run(
        self,
        limits: Mapping[str, float],
        prepare: Callable[[], None] = lambda: None,
        observe: Callable[[], object] = lambda: None,
    ) -> Iterator[Run]:
        """Run tests in one fork, each within its limit of CPU seconds, up to the first that has a problem.

        The fork calls `prepare` first, and `observe` after each test.
        """
        reading, writing = multiprocessing.Pipe(duplex=False)
        sys.stdout.flush()
        if (pid := os.fork()) == 0:
            try:
                os.setsid()
                prepare()
                self._serve(limits, observe, writing)
            except BaseException:  # noqa: BLE001 - the root of a process
                writing.send(traceback.format_exc())
            finally:
                os._exit(0)
        writing.close()
        try:
            for test, limit in limits.items():
                run = _received(reading, test, limit)
                yield run
                if run.problem is not None:
                    return
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            reading.close()

    def _serve(self, limits: Mapping[str, float], observe: Callable[[], object], parent: Connection) -> None:
        def start_timer() -> None:
            signal.setitimer(signal.ITIMER_PROF, limits[test])

        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
        signal.signal(signal.SIGPROF, lambda *_: parent.send(Run(test, limits[test], HANGS)))
        os.register_at_fork(after_in_child=start_timer)
        for test, following in zip(limits, [*list(limits)[1:], None], strict=True):
            began = _cpu_seconds()
            start_timer()
            problem = self._problem_of(test, following)
            signal.setitimer(signal.ITIMER_PROF, 0)
            parent.send(Run(test, _cpu_seconds() - began, problem and problem[:200], observe()))

    def _problem_of(self, test: str, following: str | None) -> str | None:
        if item := self._items.get(test):
            item.ihook.pytest_runtest_protocol(item=item, nextitem=self._items.get(following))
            return self._problem
        layer, seed = test.split("::")
        try:
            (result,) = run_seeds(layer, int(seed), 1, jobs=1)
        except Exception as error:  # noqa: BLE001 - CI's test of this seed would fail with any exception
            return repr(error)
        return result.problem


def _received(fork: Connection, test: str, limit: float) -> Run:
    if not fork.poll(IDLE_SECONDS + 3 * limit):
        return Run(test, 0, HANGS)
    try:
        run = fork.recv()
    except EOFError:
        return Run(test, 0, "ends the process")
    if isinstance(run, str):
        raise ChildProcessError(run)
    return run


def _cpu_seconds() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system
