"""The benchmarks print the tables of docs/benchmarks.md, also from saved figures."""

from __future__ import annotations

import json
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import page
from benchmarks.__main__ import NAMES, main
from benchmarks.bench import Bench
from benchmarks.figures import Figure, Other, compared
from benchmarks.measured import paused_leader, transactions
from benchmarks.measured.beside_kafka import Outcome, medians

TABLES = """\
| figure | build | kraft-node | Kafka |
| --- | --- | ---: | ---: |
| one node: idle memory | plain | 71.2 MB | 416 MB |

Machine: two cores.

## Beside Apache Kafka

| figure | build | kraft-node | Kafka | ratio |
| --- | --- | ---: | ---: | ---: |
| one node: idle memory | plain | 71.2 MB (≤ 70, **missed**) | 416 MB | 0.171 |
| CPU | plain | 30 % | 50 % | 0.6 (≤ 0.5, **missed**) |

## The SDK beside other Python clients

| figure | build | kraft-node | aiokafka | ratio | kafka-python | ratio |
| --- | --- | ---: | ---: | ---: | ---: | ---: |
| produce | plain | 1,000 records/s | 100 records/s | 10 (≥ 3) |  |  |
| consume | compiled | 7,000 records/s |  |  | 3,500 records/s | 2 |

## Transactions

Not measured in this run.
"""
FIGURES = [
    Figure("one node: idle memory", 71.23, "MB", 70, beside=(Other("Kafka", 416),), benchmark="beside_kafka"),
    replace(compared("CPU", "%", [30, 20, 90], "Kafka", [40, 50, 60], 0.5), benchmark="beside_kafka"),
    # The ratio of the unrounded values would be 10.1.
    Figure("produce", 1004.9, "records/s", None, "", True, (Other("aiokafka", 99.96, 3),), "clients"),
    Figure(
        "consume",
        7000,
        "records/s",
        beside=(Other("kafka-python", 3500),),
        benchmark="clients",
        build="compiled",
    ),
    Figure("leader killed", 0.2, "s", 1, benchmark="failover"),
]


@pytest.fixture
def saved(tmp_path: Path) -> str:
    document = {"machine": "two cores", "quick": False, "figures": [each.as_json() for each in FIGURES]}
    (tmp_path / "saved").write_text(json.dumps(document))
    return str(tmp_path / "saved")


def status_of(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> int:
    monkeypatch.setattr(sys, "argv", ["benchmarks", *arguments])
    return main()


def test_the_page_has_a_section_for_each_of_its_benchmarks_and_describes_all() -> None:
    text = page.PAGE.read_text(encoding="utf-8")
    written = text[text.index(page.BEGIN) : text.index(page.END)]
    assert re.findall(r"^## (.*)", written, re.MULTILINE) == list(page.SUBJECTS.values())
    assert set(page.SUBJECTS) <= set(NAMES) <= set(re.findall(r"^(?:\| )?`(\w+)`", text, re.MULTILINE))


def test_saved_figures_are_printed_with_ratios_that_follow_from_their_rows(
    saved: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    names = ("beside_kafka", "clients", "transactions")
    assert status_of(monkeypatch, "--markdown", "--from-json", saved, *names) == 0
    assert capsys.readouterr().out == TABLES


def test_a_run_replaces_all_figures_of_the_page_and_keeps_its_prose(
    saved: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(page, "PAGE", tmp_path / "page.md")
    page.PAGE.write_text(f"before\n{page.BEGIN}\nearlier figures\n{page.END}\nafter\n")
    assert status_of(monkeypatch, "--write-page", "--from-json", saved) == 0
    tables = page.markdown_tables(FIGURES, list(page.SUBJECTS), "two cores")
    assert page.PAGE.read_text("utf-8") == f"before\n{page.BEGIN}\n\n{tables}\n\n{page.END}\nafter\n"
    assert "leader killed" not in tables
    with pytest.raises(SystemExit):
        status_of(monkeypatch, "--write-page", "--from-json", saved, "clients")


@pytest.mark.parametrize(
    ("kept_up", "cells"), [((True, False, True), "4 ms | 0.5"), ((False, True, False), "did not keep up | ")]
)
def test_kafka_has_a_ratio_only_if_it_keeps_up_in_most_rounds(kept_up: tuple[bool, ...], cells: str) -> None:
    own, theirs = [Outcome({("p50", "ms"): 2})] * 3, [Outcome({("p50", "ms"): 4}, each) for each in kept_up]
    figures = [replace(each, benchmark="beside_kafka") for each in medians("load", "Kafka", own, theirs)]
    assert page.markdown_tables(figures, ["beside_kafka"], "").endswith(
        f"| load: p50 | plain | 2 ms | {cells} |"
    )


def test_a_benchmark_that_fails_leaves_the_figures_of_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def fail(_: Bench) -> list[Figure]:
        raise TimeoutError

    async def succeed(_: Bench) -> list[Figure]:
        return [Figure("commit", 6, "ms")]

    monkeypatch.setattr(paused_leader, "measure", fail)
    monkeypatch.setattr(transactions, "measure", succeed)
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "")  # the run removes this variable
    assert status_of(monkeypatch, "--json", str(tmp_path / "run"), "paused_leader", "transactions") == 1
    assert capsys.readouterr().err.endswith("failed: paused_leader: TimeoutError()\n")
    assert [each["name"] for each in json.loads((tmp_path / "run").read_text())["figures"]] == ["commit"]
