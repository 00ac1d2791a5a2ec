"""Tries one mutant: runs the tests that reach it, until one fails or the time is up."""

import contextlib
from dataclasses import dataclass

from tests.mutation.forks import Run, Tests
from tests.mutation.functions import LiveFunctions
from tests.mutation.mutants import Mutant
from tests.mutation.reach import Reach, likeliest_first


@dataclass(frozen=True)
class Verdict:
    """The result of a trial."""

    mutant: str
    reaching: int
    """The tests that reach the mutant."""
    passed: int = 0
    seconds: float = 0.0
    caught_by: str | None = None
    problem: str | None = None


@dataclass(frozen=True)
class Trials:
    """What all trials share."""

    tests: Tests
    live: LiveFunctions
    reaches: dict[str, Reach]
    bound: float
    """The CPU seconds after which a mutant has survived."""

    def verdict(self, mutant: Mutant) -> Verdict:
        """A failure counts only if the same test passes without the mutant, in another fork."""
        reaching = likeliest_first(self.reaches, mutant.statement[0], mutant.path)
        left = {test: self._hangs_after(test) for test in reaching}
        passed = 0
        seconds = 0.0
        for _ in reaching:  # a failure that does not count ends its fork
            runs = self.tests.run(dict(left), lambda: self.live.install(mutant.path, mutant.module()))
            with contextlib.closing(runs):
                for run in runs:
                    del left[run.test]
                    seconds += run.seconds
                    if run.problem is not None and self._passes_without_mutant(run):
                        return Verdict(mutant.name, len(reaching), passed, seconds, run.test, run.problem)
                    passed += run.problem is None
                    if seconds >= self.bound or not left:
                        return Verdict(mutant.name, len(reaching), passed, seconds)
        return Verdict(mutant.name, reaching=0)

    def _hangs_after(self, test: str) -> float:
        return 3 + 5 * self.reaches[test].seconds

    def _passes_without_mutant(self, failed: Run) -> bool:
        (run,) = self.tests.run({failed.test: self._hangs_after(failed.test)})
        return run.problem is None
