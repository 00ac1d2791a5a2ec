"""Unpacks the tests of a source package, and runs them with a broker."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

from kraft.launch.children import reserve_port

_HERE = Path(__file__).resolve().parent
_TEST_SECONDS = 300


class Suite(NamedTuple):
    """A project's name, and its test files or tests below `t/integration`."""

    name: str
    tests: Sequence[str]


_OF_CELERY = (
    *("test_beat.py", "test_canvas.py", "test_group_chains.py", "test_inspect.py", "test_loader.py"),
    *("test_redis_backend.py", "test_security.py", "test_serialization.py", "test_tasks.py"),
    "test_worker.py::test_concurrency_auto_sizes_prefork_pool",
    "test_worker.py::test_pidbox_reset_after_repeated_control_errors",
)
"""Celery's other tests use no broker, another result backend, or an address outside the test."""

SUITES = {"kombu": Suite("kombu", ["test_broker.py"]), "celery": Suite("celery", _OF_CELERY)}


class Outcomes(NamedTuple):
    """The tests of one run, by their names below `t/integration`."""

    ran: set[str]
    failed: set[str]
    not_passed: set[str]
    """The failed tests, and those whose failure the suite expects with this broker."""


class Runner:
    """The unpacked tests of the installed version. They import the installed library."""

    def __init__(self, suite: Suite, sources: Path, folder: Path, redis_port: int) -> None:
        self.suite = suite
        self._redis_port = redis_port
        package = f"{suite.name}-{version(suite.name)}"
        self._root = folder / package
        with tarfile.open(sources / f"{package}.tar.gz") as archive:
            tests = [each for each in archive if each.name.startswith(f"{package}/t/")]
            archive.extractall(folder, tests)
        shutil.copy(_HERE / "pytest.ini", self._root)
        if suite.name == "kombu":
            shutil.copy(_HERE / "kombu_tests.py", self._root / "t/integration/test_broker.py")

    def run(self, broker: str, tests: Sequence[str], selection: str = "") -> Outcomes:
        """Run the tests, with Redis as the result backend. Exits if pytest does not finish them."""
        print(f"\n{self.suite.name} with {broker}", flush=True)
        outcomes = self._root / "outcomes"
        outcomes.write_text("")
        variables = {
            "TEST_BROKER": broker,
            "TEST_BACKEND": f"redis://127.0.0.1:{self._redis_port}",
            "TEST_OUTCOMES": str(outcomes),
            "REDIS_HOST": "127.0.0.1",
            "REDIS_PORT": str(self._redis_port),
            "C_FORCE_ROOT": "1",
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",  # for `celery`
            "PYTHONPATH": str(_HERE.parents[1]),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        }
        command = [sys.executable, "-m", "pytest", f"--timeout={_TEST_SECONDS}", "-k", selection]
        command += [f"t/integration/{each}" for each in tests]
        status = subprocess.call(command, cwd=self._root, env=os.environ | variables)
        if status not in (0, 1):
            sys.exit(f"pytest has not finished the tests of {self.suite.name}: exit status {status}")
        reports = [json.loads(line) for line in outcomes.read_text().splitlines()]
        named = [(test.removeprefix("t/integration/"), outcome) for test, outcome in reports]
        return Outcomes(
            {test for test, _ in named},
            {test for test, outcome in named if outcome == "failed"},
            {test for test, outcome in named if outcome in ("failed", "xfailed")},
        )


@contextlib.contextmanager
def running_redis(folder: Path) -> Iterator[int]:
    """Run a Redis on loopback, and give its port."""
    if shutil.which("redis-server") is None:
        sys.exit("The suites need the program redis-server.")
    port = reserve_port()
    settings = ["--bind", "127.0.0.1", "--port", str(port), "--dir", str(folder), "--save", ""]
    with subprocess.Popen(["redis-server", *settings], stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        try:
            if not any("Ready to accept connections" in line for line in server.stdout):
                sys.exit("redis-server has not started.")
            yield port
        finally:
            server.kill()
