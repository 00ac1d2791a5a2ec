"""The benchmarks print the tables of docs/benchmarks.md, also from saved figures."""

from __future__ import annotations

import json
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.__main__ import NAMES, main
from benchmarks.figures import Figure, ratio
from benchmarks.page import SUBJECTS
from tests.docs.snippets import ROOT

TABLES = """\
### Failover

| figure | measured | bound |
| --- | ---: | ---: |
| leader killed | 1.25 s | ≤ 1, **missed** |

### The SDK beside other Python clients

| work | SDK | times as fast as aiokafka | times as fast as kafka-python |
| --- | ---: | ---: | ---: |
| produce | 5,000 records/s | 8.5 (≥ 3) |  |
| consume | 7,000 records/s |  | 2 |

Machine: two cores.
"""


def test_each_benchmark_has_one_subject_of_the_page() -> None:
    assert sorted(name for names in SUBJECTS.values() for name in names) == sorted(NAMES)
    page = (ROOT / "docs/benchmarks.md").read_text(encoding="utf-8")
    assert re.findall(r"^### (.*)", page, re.MULTILINE) == list(SUBJECTS)


def test_saved_figures_are_printed_by_subject_and_a_later_run_wins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    first = [
        Figure("produce", 5000, "records/s", benchmark="clients"),
        Figure("produce, beside", 8.5, "times", 3, at_least=True, beside="aiokafka", benchmark="clients"),
        Figure("consume", 7000, "records/s", benchmark="clients"),
        Figure("consume, beside", 2, "times", beside="kafka-python", benchmark="clients"),
        Figure("leader killed", 0.2, "s", 1, benchmark="failover"),
    ]
    second = [Figure("leader killed", 1.25, "s", 1, benchmark="failover")]
    arguments = ["benchmarks", "--markdown"]
    for name, figures in (("first", first), ("second", second)):
        saved = {"machine": "two cores", "quick": False, "figures": [each.as_json() for each in figures]}
        (tmp_path / name).write_text(json.dumps(saved))
        arguments += ["--from-json", str(tmp_path / name)]
    monkeypatch.setattr(sys, "argv", arguments)
    assert main() == 0
    assert capsys.readouterr().out == TABLES


def test_the_run_beside_kafka_is_one_table_of_ratios(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    compared = ratio("single records: CPU", [30, 20, 90], [50, 50, 50], "% of a core", 0.5)
    figures = [replace(compared, benchmark="beside_kafka"), Figure("killed", 0.2, "s", benchmark="failover")]
    saved = {"machine": "two cores", "quick": False, "figures": [each.as_json() for each in figures]}
    (tmp_path / "saved").write_text(json.dumps(saved))
    arguments = ["benchmarks", "--beside-kafka", "--markdown", "--from-json", str(tmp_path / "saved")]
    monkeypatch.setattr(sys, "argv", arguments)
    assert main() == 0
    assert [line for line in capsys.readouterr().out.splitlines() if line] == [
        "### Beside Apache Kafka",
        "| figure; less is better | kraft-node against Kafka | ratio | bound |",
        "| --- | ---: | ---: | ---: |",
        "| single records: CPU | 30 against 50 % of a core | 0.6 | ≤ 0.5, **missed** |",
        "Machine: two cores.",
    ]
