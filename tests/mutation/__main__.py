"""Measures the tests by a random sample of mutants, and lists the survivors. `make mutation` runs this.

All results stay in a folder, so a run resumes where it was interrupted. Delete the folder after large changes
of the product: a test's reach is recorded only once.
"""

import argparse
import dataclasses
import gc
import json
import multiprocessing
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path

import pytest

from tests.mutation import reach
from tests.mutation.forks import Tests
from tests.mutation.functions import LiveFunctions
from tests.mutation.mutants import Mutant, mutants_of, shuffled
from tests.mutation.subject import AREAS, HISTORIES, ROOT, TARGETS, TESTS, UNFIT, matching
from tests.mutation.trial import Trials, Verdict

PATHS = {area: matching(patterns) for area, patterns in AREAS.items()}
ALL_PATHS = [path for paths in PATHS.values() for path in paths]
PYTEST_FLAGS = (
    *("-qq", "--tb=line", "--capture=no", "-pno:randomly", "-pno:cacheprovider"),
    "-Wignore::pytest.PytestAssertRewriteWarning",  # `kraft` has a plugin, and is imported first
)

_inherited: dict[str, tuple[Trials, Mutant]] = {}
"""The work of the forked workers, which cannot be pickled."""


def _verdict(name: str) -> Verdict:
    trials, mutant = _inherited[name]
    return trials.verdict(mutant)


@dataclasses.dataclass(frozen=True, eq=False)
class Trying:
    """A pytest plugin that tries mutants with the collected tests, and appends the verdicts to a file."""

    mutants: list[Mutant]
    options: argparse.Namespace
    file: Path

    def pytest_sessionstart(self) -> None:
        """Shrinking would take most of a caught mutant's time."""
        from hypothesis import Phase, settings

        settings.register_profile("mutation", settings(), phases=[Phase.explicit, Phase.generate])
        settings.load_profile("mutation")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("the collection has failed")
        tests = Tests(session.items, {} if self.options.k else HISTORIES)
        live = LiveFunctions(ALL_PATHS)
        session.config.pluginmanager.register(tests)
        gc.collect()
        gc.freeze()
        reaches = reach.recorded(self.options.folder / "reach.jsonl", tests, live, ALL_PATHS)
        with self.file.open("a") as output:
            for count, verdict in enumerate(
                self._verdicts(Trials(tests, live, reaches, self.options.bound)), 1
            ):
                print(json.dumps(dataclasses.asdict(verdict)), file=output, flush=True)
                print(f"{count}/{len(self.mutants)} {verdict.mutant}: {verdict.caught_by or 'SURVIVES'}")
        return True

    def _verdicts(self, trials: Trials) -> Iterator[Verdict]:
        _inherited.update({mutant.name: (trials, mutant) for mutant in self.mutants})
        with ProcessPoolExecutor(self.options.jobs, multiprocessing.get_context("fork")) as pool:
            for done in as_completed([pool.submit(_verdict, name) for name in _inherited]):
                yield done.result()


def _latest_verdicts(file: Path) -> dict[str, Verdict]:
    return {row["mutant"]: Verdict(**row) for row in map(json.loads, file.read_text().splitlines())}


def _report(sample: list[Mutant], verdicts: dict[str, Verdict]) -> None:
    tried = [mutant for mutant in sample if mutant.name in verdicts]
    survivors = [mutant for mutant in tried if verdicts[mutant.name].caught_by is None]
    for mutant in sorted(survivors, key=lambda mutant: (mutant.path, mutant.statement[1])):
        verdict = verdicts[mutant.name]
        print(f"\n{mutant.name} {mutant.path}:{mutant.statement[1]} {mutant.function}", end=": ")
        print(
            f"passes {verdict.passed} of the {verdict.reaching} tests that reach it",
            *mutant.edit,
            sep="\n    ",
        )
    print()
    for area, paths in {**PATHS, "all": ALL_PATHS}.items():
        count, alive = (sum(mutant.path in paths for mutant in each) for each in (tried, survivors))
        print(f"{area}: {count - alive} of {count} caught")


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make mutation ARGS=", description=__doc__)
    parser.add_argument("names", nargs="*", help="try these mutants again, in place of a sample")
    parser.add_argument("--seed", type=int, default=1, help="decides the order of all mutants")
    parser.add_argument("--skip", type=int, default=0, help="begin the sample after so many mutants")
    parser.add_argument("--count", type=int, default=150, help="the size of the sample")
    parser.add_argument("--again", action="store_true", help="try the sample's survivors again")
    parser.add_argument("-k", default="", metavar="WORDS", help="run only these tests, as in pytest")
    parser.add_argument("--list", action="store_true", help="only list the survivors so far")
    parser.add_argument("--bound", type=float, default=20, help="CPU seconds for each mutant")
    parser.add_argument("--jobs", type=int, default=1, help="mutants at a time")
    parser.add_argument("--folder", type=Path, default=ROOT / "build" / "mutation", help="keeps the results")
    return parser.parse_args()


def main() -> int:
    options = _options()
    options.folder.mkdir(parents=True, exist_ok=True)
    file = options.folder / "verdicts.jsonl"
    file.touch()
    mutants = shuffled((mutant for path in ALL_PATHS for mutant in mutants_of(path)), options.seed)
    print(f"{len(ALL_PATHS)} files have {len(mutants)} mutants.")
    if options.names:
        by_name = {mutant.name: mutant for mutant in mutants}
        if unknown := set(options.names) - by_name.keys():
            sys.exit(f"No mutant has the name {', '.join(unknown)}. Its code may have changed.")
        sample = [by_name[name] for name in options.names]
        due = sample
    else:
        sample = mutants[options.skip :][: options.count]
        done = {name for name, each in _latest_verdicts(file).items() if each.caught_by or not options.again}
        due = [mutant for mutant in sample if mutant.name not in done]
    status = 0
    if due and not options.list:
        with tempfile.TemporaryDirectory(prefix="mutation-") as temporary:
            tempfile.tempdir = temporary
            targets = [f"--target={target}" for target in TARGETS]
            unfit = [f"--deselect={test}" for test in UNFIT]
            arguments = [*PYTEST_FLAGS, *targets, *unfit, "-k", options.k, *matching(TESTS)]
            status = pytest.main(arguments, [Trying(due, options, file)])
    _report(sample, _latest_verdicts(file))
    return status


if __name__ == "__main__":
    sys.exit(main())
