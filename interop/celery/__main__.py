"""Runs the suites, and exits with 1 after a failure that nothing explains."""

import argparse
import sys
import tempfile
from pathlib import Path

from interop.celery.suites import SUITES, Runner, running_redis
from interop.celery.verdicts import UNEXPLAINED, known_differences, verdicts
from kraft.testing import Cluster


def judge(runner: Runner, ours: str, redis: str, selection: str) -> bool:
    """Run one suite, print a line for each failure, and say whether all failures are explained."""
    first = runner.run(ours, runner.suite.tests, selection)
    found = verdicts(
        first.failed,
        known_differences(runner.suite.name),
        failing_on_redis=lambda tests: runner.run(redis, tests).not_passed,
        failing_again=lambda tests: runner.run(ours, tests).failed,
    )
    print(f"\n{runner.suite.name}: {len(first.ran)} tests, of which {len(first.failed)} failed")
    for test, verdict in sorted(found.items()):
        print(f"  {test}: {verdict}")
    for test in sorted(known_differences(runner.suite.name).keys() & first.ran - first.failed):
        print(f"  {test}: passes, and can leave known_differences.toml")
    return UNEXPLAINED not in found.values()


def main() -> int:
    """Run the suites that the command line names, each with a new node and a new Redis."""
    parser = argparse.ArgumentParser("python -m interop.celery", description=__doc__)
    parser.add_argument("sources", type=Path, help="the folder with the two source packages")
    parser.add_argument("--suite", choices=SUITES, help="run only this suite")
    parser.add_argument("-k", default="", dest="selection", help="pytest's expression for the tests to run")
    arguments = parser.parse_args()
    are_explained = []
    for name in [arguments.suite] if arguments.suite else SUITES:
        with (
            tempfile.TemporaryDirectory() as folder,
            running_redis(Path(folder)) as port,
            Cluster() as cluster,
        ):
            runner = Runner(SUITES[name], arguments.sources, Path(folder), port)
            ours = f"kraft://{cluster.bootstrap_servers}"
            redis = f"redis://127.0.0.1:{port}/1"
            are_explained.append(judge(runner, ours, redis, arguments.selection))
    return 0 if all(are_explained) else 1


if __name__ == "__main__":
    sys.exit(main())
