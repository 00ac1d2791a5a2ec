"""A pytest plugin for the suites' process: appends each outcome to the file that TEST_OUTCOMES names."""

import json
import os

import pytest


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Note a set-up, call, subtest or teardown."""
    outcome = "xfailed" if report.skipped and hasattr(report, "wasxfail") else report.outcome
    with open(os.environ["TEST_OUTCOMES"], "a", encoding="utf-8") as file:
        print(json.dumps([report.nodeid, outcome]), file=file)
