"""The benchmarks write their pages from stored figures, and print their tables."""

from __future__ import annotations

import json
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import pages, results, summary, tables
from benchmarks.__main__ import NAMES, main
from benchmarks.bench import Bench
from benchmarks.figures import Figure, Other, compared
from benchmarks.measured import paused_leader, transactions
from benchmarks.measured.beside_kafka import Outcome, medians

TABLES = """\
Machine: two cores, kraft-node 1.2.3.

### Beside Apache Kafka

| figure | build | kraft-node | Kafka | ratio |
| --- | --- | ---: | ---: | ---: |
| one node: idle memory | plain | 71.2 MB (≤ 70, **missed**) | 416 MB | 0.171 |
| CPU | plain | 30 % | 50 % | 0.6 (≤ 0.5, **missed**) |

### The SDK beside other Python clients

| figure | build | kraft-node | aiokafka | ratio | kafka-python | ratio |
| --- | --- | ---: | ---: | ---: | ---: | ---: |
| produce | plain | 1,000 records/s | 100 records/s | 10 (≥ 3) |  |  |
| consume | compiled | 7,000 records/s |  |  | 3,500 records/s | 2 |

### Transactions

Not measured in this run.
"""
MACHINE = "two cores, kraft-node 1.2.3"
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
    document = {"machine": MACHINE, "quick": False, "figures": [each.as_json() for each in FIGURES]}
    (tmp_path / "saved").write_text(json.dumps(document))
    return str(tmp_path / "saved")


def status_of(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> int:
    monkeypatch.setattr(sys, "argv", ["benchmarks", *arguments])
    return main()


def test_the_pages_have_the_stored_figures_and_describe_each_benchmark() -> None:
    stored = results.load()
    assert set(stored) == set(tables.SUBJECTS) <= set(NAMES)
    for page, text in pages.rendered(stored).items():
        assert page.read_text(encoding="utf-8") == text, "run python -m benchmarks.pages"
    described = re.findall(r"^(?:\| )?`(\w+)`", pages.README.read_text(encoding="utf-8"), re.MULTILINE)
    assert set(NAMES) <= set(described)


def test_each_row_for_users_names_one_stored_figure() -> None:
    stored = results.load()
    for table in summary.TABLES:
        names = [figure.name for figure in stored[table.benchmark].figures]
        for ending in table.rows:
            assert sum(name.endswith(ending) for name in names) == 1, ending


def test_users_get_two_digits_with_a_range_and_no_kafka_that_fell_behind() -> None:
    produced = compared("one node, bulk: produce", "MB/s", [233, 198.7, 1260], "Kafka", [178], 0.5)
    behind = Figure("one node, single records: p50", 5, "ms", beside=(Other("Kafka", None),))
    figures = [replace(figure, build="compiled") for figure in (produced, behind)]
    assert summary.markdown({"beside_kafka": results.Result(MACHINE, figures)}) == (
        "## Throughput and latency\n\n"
        "kraft-node 1.2.3, compiled build.\n\n"
        "| figure | kraft-node | Kafka |\n"
        "| --- | ---: | ---: |\n"
        "| one node, bulk: produce | 230 MB/s (200 to 1,300) | 180 MB/s |\n\n"
        f"## The machine\n\n{MACHINE}."
    )


def test_saved_figures_are_printed_with_ratios_that_follow_from_their_rows(
    saved: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    names = ("beside_kafka", "clients", "transactions")
    assert status_of(monkeypatch, "--markdown", "--from-json", saved, *names) == 0
    assert capsys.readouterr().out == TABLES


def test_a_run_replaces_the_figures_of_its_benchmarks_and_keeps_the_rest(
    saved: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    earlier = results.load()
    monkeypatch.setattr(results, "FILE", tmp_path / "results.json")
    results.save(earlier)
    for name in ("USERS_PAGE", "README"):
        monkeypatch.setattr(pages, name, tmp_path / name)
        (tmp_path / name).write_text(f"before\n{pages.BEGIN}\nearlier figures\n{pages.END}\nafter\n")

    assert status_of(monkeypatch, "--write-page", "--from-json", saved, "beside_kafka") == 0

    assert results.load() == earlier | {"beside_kafka": results.Result(MACHINE, FIGURES[:2])}
    for page in (pages.USERS_PAGE, pages.README):
        text = page.read_text(encoding="utf-8")
        assert text.startswith("before\n")
        assert text.endswith("\nafter\n")
        assert "earlier figures" not in text
        assert "kraft-node 1.2.3" in text
        assert earlier["queues"].version in text
    with pytest.raises(SystemExit):
        status_of(monkeypatch, "--write-page", "--from-json", saved, "failover")


@pytest.mark.parametrize(
    ("kept_up", "cells"), [((True, False, True), "4 ms | 0.5"), ((False, True, False), "did not keep up | ")]
)
def test_kafka_has_a_ratio_only_if_it_keeps_up_in_most_rounds(kept_up: tuple[bool, ...], cells: str) -> None:
    own, theirs = [Outcome({("p50", "ms"): 2})] * 3, [Outcome({("p50", "ms"): 4}, each) for each in kept_up]
    figures = [replace(each, benchmark="beside_kafka") for each in medians("load", "Kafka", own, theirs)]
    assert tables.markdown_tables(figures, ["beside_kafka"], "").endswith(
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
