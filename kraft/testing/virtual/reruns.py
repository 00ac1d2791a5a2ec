"""Runs each history in a new interpreter, for systems on which a fork without `exec` is unsafe.

A history needs a fresh copy of everything that the test and its fixtures have set up, such as a fake in place
of a database. No such copy can be sent to another interpreter. So that interpreter starts the test's runner
for this one test, and the runner sets up the fixtures again. When the test reaches the simulated call, the
interpreter runs one history there, stores the outcome, and skips the rest of the test. A script that calls
the function directly is its own runner.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unittest import TestCase

if TYPE_CHECKING:
    import pytest

Outcome = dict[str, Any] | None
"""None if all histories have passed. Otherwise `refused` with a reason, or `seed` and `report`."""

_REQUEST_VARIABLE = "_KRAFT_HISTORY"
_ARRIVED = "arrived"
_MOST_JOBS = 16
_LONGEST_OUTPUT = 4000
"""Characters of a runner's output in the report of a history without a result."""
_OUTCOMES = "_kraft_outcomes"
"""The attribute of a `TestCase` that holds the outcomes of its simulated calls."""
_SCRIPT_OUTCOMES: dict[str, list[Outcome]] = {}


class UnrepeatableScriptError(Exception):
    """A script has ended before its simulated call when it ran again."""


@dataclass(frozen=True)
class HistoryRequest:
    """What a new interpreter is asked for: one seed of the simulated function `name`.

    A test may call several simulated functions. Its `earlier` calls get their known outcomes again.
    """

    name: str
    seed: int
    is_alone: bool
    earlier: dict[str, list[Outcome]]
    parent: int
    result_path: str
    is_script: bool

    def note_arrival(self) -> None:
        """Tell the parent that the simulated call was reached, even if the history leaves no outcome."""
        Path(self.result_path).with_name(_ARRIVED).touch()

    def store(self, outcome: Outcome) -> None:
        """Leave the outcome for the parent."""
        Path(self.result_path).write_text(json.dumps(outcome), encoding="utf-8")


def _request() -> HistoryRequest | None:
    """Take the request out of the environment, which the test's own child processes inherit."""
    text = os.environ.pop(_REQUEST_VARIABLE, None)
    return HistoryRequest(**json.loads(text)) if text else None


REQUEST = _request()
"""The request that this interpreter serves, if any."""


@dataclass(frozen=True)
class Rerun:
    """The way to run the current test again. `arguments` gets a folder for the runner's own files."""

    node: str
    arguments: Callable[[Path], Sequence[str]]
    directory: Path
    environment: Mapping[str, str]
    outcomes: dict[str, list[Outcome]] = field(repr=False)
    is_script: bool = False

    def search(self, name: str, seeds: range) -> Outcome:
        """Run the seeds on all cores, and return the outcome of the lowest seed that fails."""
        pool = ThreadPoolExecutor(min(os.cpu_count() or 1, _MOST_JOBS), "kraft-history")
        try:
            outcomes = pool.map(partial(self._run, name, is_alone=len(seeds) == 1), seeds)
            outcome = next(filter(None, outcomes), None)
        finally:
            pool.shutdown(cancel_futures=True)
        self.outcomes.setdefault(name, []).append(outcome)
        return outcome

    def _run(self, name: str, seed: int, *, is_alone: bool) -> Outcome:
        """A history that runs alone has the terminal, for its output and for a debugger."""
        with tempfile.TemporaryDirectory(prefix="kraft-history-") as folder:
            result = Path(folder, "result")
            output = Path(folder, "output")
            request = HistoryRequest(
                name=name,
                seed=seed,
                is_alone=is_alone,
                earlier=self.outcomes,
                parent=os.getpid(),
                result_path=str(result),
                is_script=self.is_script,
            )
            with output.open("wb") as file:
                code = subprocess.call(
                    [sys.executable, *self.arguments(Path(folder))],
                    cwd=self.directory,
                    env={**self.environment, _REQUEST_VARIABLE: json.dumps(asdict(request))},
                    stdin=None if is_alone else subprocess.DEVNULL,
                    stdout=None if is_alone else file,
                    stderr=None if is_alone else file,
                )
            if result.exists():
                outcome: Outcome = json.loads(result.read_text(encoding="utf-8"))
                return outcome
            if self.is_script and not Path(folder, _ARRIVED).exists():
                raise UnrepeatableScriptError
            printed = output.read_text(encoding="utf-8", errors="replace")[-_LONGEST_OUTPUT:]
        problem = f"the process exited with code {code} and no result, when it ran {self.node} again"
        return {"seed": seed, "report": f"{problem}\n{printed}".rstrip()}


def rerun_of(module: str, arguments: Sequence[object]) -> Rerun | None:
    """The rerun of the test or script that has called a function of `module` with `arguments`, if known."""
    if "kraft.testing.plugin" in sys.modules and (rerun := _with_pytest()) is not None:
        return rerun
    if arguments and isinstance(arguments[0], TestCase):
        return _with_unittest(arguments[0])
    return _of_script() if module == "__main__" else None


def _of_script() -> Rerun | None:
    """Run the whole script again, up to the simulated call. A notebook or a prompt has no script."""
    main = sys.modules["__main__"]
    script = getattr(main, "__file__", "")
    if not os.path.isfile(script):
        return None
    program = [script] if main.__spec__ is None else ["-m", main.__spec__.name]
    arguments = [*program, *sys.argv[1:]]
    if not _SCRIPT_OUTCOMES:
        print(f"simulated: each history runs {script} again, up to the simulated call", file=sys.stderr)
    return Rerun(script, lambda _: arguments, Path.cwd(), _environment(), _SCRIPT_OUTCOMES, is_script=True)


def _environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}


def _with_pytest() -> Rerun | None:
    """Keep the user's options, but none that distributes the test, or writes to the parent's files."""
    from kraft.testing.plugin import ENVIRONMENT, ONLY_TEST_VARIABLE, RUNNING

    if not RUNNING:
        return None
    item, outcomes = RUNNING[-1]
    config = item.config
    node = _node_of(item)
    given = [*map(str, config.invocation_params.args)]

    def arguments(folder: Path) -> list[str]:
        own = ["--capture=no", f"--basetemp={folder / 'tests'}", f"--rootdir={config.rootpath}"]
        for option, flag in (
            ("numprocesses", "--numprocesses=0"),
            ("cov_source", "--no-cov"),
            ("xmlpath", f"--junit-xml={folder / 'report.xml'}"),
            ("log_file", f"--log-file={folder / 'log'}"),
            ("cacheclear", f"--override-ini=cache_dir={folder / 'cache'}"),
        ):
            if hasattr(config.option, option):
                own.append(flag)
        end = given.index("--") if "--" in given else len(given)
        return ["-m", "pytest", *given[:end], *own, *given[end:]]

    environment = {**ENVIRONMENT, ONLY_TEST_VARIABLE: node}
    return Rerun(node, arguments, config.invocation_params.dir, environment, outcomes)


def _node_of(item: pytest.Item) -> str:
    """The test's file and names. `nodeid` depends on the root directory, and pytest-xdist adds to it."""
    import pytest

    chain = item.listchain()
    file = max(index for index, node in enumerate(chain) if isinstance(node, pytest.File))
    return "::".join([str(item.path), *(node.name for node in chain[file + 1 :])])


def _with_unittest(case: TestCase) -> Rerun | None:
    node = case.id()
    script = getattr(sys.modules["__main__"], "__file__", None)
    if type(case).__module__ != "__main__":
        arguments = ["-m", "unittest", node]
    elif script is not None:
        arguments = [script, node.removeprefix("__main__.")]
    else:
        return None
    return Rerun(node, lambda _: arguments, Path.cwd(), _environment(), vars(case).setdefault(_OUTCOMES, {}))
