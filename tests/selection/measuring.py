"""A pytest plugin that records the CPU time of each test module, and the product's lines that it executes.

It uses `sys.monitoring`, which can report a line only once for each module. Coverage.py's
contexts need a tracer instead, which would multiply the CPU times that are being measured. The lines that
child processes execute are not seen.
"""

import json
import os
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("kafkawire", "logstore", "metadata", "replication", "coordinator", "kraft", "cli", "chaos")
MEASUREMENTS = ROOT / "build" / "test-selection"
COLLECTION = "(collection)"
"""Stands in place of a module's name for the imports that precede the first test."""

_PRODUCT_FOLDERS = tuple(f"{ROOT / package}/" for package in PACKAGES)
_executed: defaultdict[str, set[int]] = defaultdict(set)


def _note_line(code: CodeType, line: int) -> object:
    if code.co_filename.startswith(_PRODUCT_FOLDERS):
        _executed[code.co_filename].add(line)
    return sys.monitoring.DISABLE


def _store(module: str, seconds: float) -> None:
    lines = {os.path.relpath(path, ROOT): sorted(_executed.pop(path)) for path in list(_executed)}
    MEASUREMENTS.mkdir(parents=True, exist_ok=True)
    with (MEASUREMENTS / f"{os.getpid()}.jsonl").open("a") as file:
        print(json.dumps({"module": module, "seconds": seconds, "lines": lines}), file=file)
    sys.monitoring.restart_events()


def pytest_addoption() -> None:
    """Begin in the earliest hook, before other plugins import the product."""
    monitoring = sys.monitoring
    monitoring.use_tool_id(monitoring.COVERAGE_ID, __name__)
    monitoring.register_callback(monitoring.COVERAGE_ID, monitoring.events.LINE, _note_line)
    monitoring.set_events(monitoring.COVERAGE_ID, monitoring.events.LINE)


def pytest_unconfigure() -> None:
    sys.monitoring.set_events(sys.monitoring.COVERAGE_ID, 0)


def pytest_collection_finish() -> None:
    _store(COLLECTION, time.process_time())


@pytest.fixture(autouse=True, scope="module")
def measured_module(request: pytest.FixtureRequest) -> Iterator[None]:
    began = time.process_time()
    yield
    _store(request.node.nodeid, time.process_time() - began)
