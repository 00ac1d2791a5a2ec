"""Decides which failures count against this broker."""

import tomllib
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

KNOWN_FILE = Path(__file__).with_name("known_differences.toml")
UNEXPLAINED = "FAILS, and nothing explains that"

Rerun = Callable[[list[str]], Collection[str]]
"""Runs the tests, and returns those that fail."""


def known_differences(suite: str) -> dict[str, str]:
    """The reason for each test of the suite that may fail."""
    listed = tomllib.loads(KNOWN_FILE.read_text(encoding="utf-8")).get(suite, [])
    return {test: each["reason"] for each in listed for test in each["tests"]}


def verdicts(
    failed: Collection[str], known: Mapping[str, str], *, failing_on_redis: Rerun, failing_again: Rerun
) -> dict[str, str]:
    """The explanation of each failure, or UNEXPLAINED.

    Celery marks most of its tests as flaky, and tries them six times. Here a test gets a second try.
    """
    found = {test: f"a known difference: {known[test]}" for test in failed if test in known}
    if rest := sorted(set(failed) - found.keys()):
        found |= dict.fromkeys(set(rest).intersection(failing_on_redis(rest)), "fails on Redis too")
    if rest := sorted(set(failed) - found.keys()):
        again = failing_again(rest)
        found |= {test: UNEXPLAINED if test in again else "passed at the second try" for test in rest}
    return found
