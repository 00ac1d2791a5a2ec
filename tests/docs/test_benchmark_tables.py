"""The benchmarks write their pages from stored figures, and print their tables."""

import json
import re
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks import pages, results, summary, tables
from benchmarks.__main__ import NAMES, main
from benchmarks.bench import Bench
from benchmarks.comparison.turns import Outcome, medians
from benchmarks.comparison.warming import has_stopped_falling
from benchmarks.figures import Figure, Other, compared
from benchmarks.measured import paused_leader, transactions

TABLES = """\
Machine: two cores, kraft-node 1.2.3.

### Beside Apache Kafka

| figure | build | kraft-node | Kafka | ratio |
| --- | --- | ---: | ---: | ---: |
| one node: idle memory | plain | 71.2 MB | 416 MB | 0.171 |
| CPU | plain | 30 % (20 to 90) | 50 % (40 to 60) | 0.6 |

### The SDK beside other Python clients

| figure | build | kraft-node | aiokafka | ratio | kafka-python | ratio |
| --- | --- | ---: | ---: | ---: | ---: | ---: |
| produce | plain | 1,000 records/s | 100 records/s | 10 |  |  |
| consume | default | 7,000 records/s |  |  | 3,500 records/s | 2 |

### Transactions

Not measured in this run.
"""
MACHINE = "two cores, kraft-node 1.2.3"
FIGURES = [
    Figure("one node: idle memory", 71.23, "MB", beside=(Other("Kafka", 416),), benchmark="beside_kafka"),
    replace(compared("CPU", "%", [30, 20, 90], "Kafka", [40, 50, 60]), benchmark="beside_kafka"),
    # The ratio of the unrounded values would be 10.1.
    Figure("produce", 1004.9, "records/s", beside=(Other("aiokafka", 99.96),), benchmark="clients"),
    Figure(
        "consume",
        7000,
        "records/s",
        beside=(Other("kafka-python", 3500),),
        benchmark="clients",
        build="default",
    ),
    Figure("leader killed", 0.2, "s", benchmark="restore"),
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
    assert set(stored) == set(tables.SUBJECTS) == set(NAMES) - {"restore"}  # its figures are written by hand
    for page, text in pages.rendered(stored).items():
        assert page.read_text(encoding="utf-8") == text, "run python -m benchmarks.pages"
    methods = pages.RESULTS_PAGE.with_name("README.md").read_text(encoding="utf-8")
    described = re.findall(r"^(?:\| )?`(\w+)`", methods, re.MULTILINE)
    assert set(NAMES) <= set(described)


def test_each_row_for_users_names_one_stored_figure() -> None:
    stored = results.load()
    for table in (summary.HEADLINE, *summary.TABLES):
        names = [figure.name for figure in stored[table.benchmark].figures]
        for ending in table.rows:
            assert sum(name.endswith(ending) for name in names) == 1, ending


def test_users_get_each_load_with_two_digits_and_learn_where_kafka_is_better() -> None:
    figures = [
        compared("bulk: rate", "MB/s", [233, 198.7, 1260], "Apache Kafka", [178]),
        compared("bulk: CPU", "µs", [3], "Apache Kafka", [2]),
        compared("bulk: p99", "ms", [2740], "Apache Kafka", [2660]),
        compared("bulk: p50", "ms", [5], "Apache Kafka", [4]),
    ]
    page = summary.markdown({"broker_loads": results.Result(MACHINE, figures)})
    assert re.findall(r"^(?:##|\| bulk).*", page, re.MULTILINE) == [
        "## Loads beside Apache Kafka",
        "| bulk | **3 / 2 µs** | 230 / 180 MB/s | 2,700 / 2,700 ms | 1.2.3 |",
        "## Where else Kafka is better",
        "| bulk: p50 (1.2.3) | 5 ms | 4 ms |",
        "## The machine",
    ]


def test_a_single_load_keeps_the_other_loads_only_of_its_version() -> None:
    kept = Figure("a", 1, "")
    old = Figure("b", 1, "")
    new = Figure("b", 2, "")
    stored = results.Result(f"{MACHINE}, 0.0 cores busy", [old, kept])
    assert stored.updated_by(results.Result(f"{MACHINE}, 0.1 cores busy", [new])).figures == [new, kept]
    assert stored.updated_by(results.Result(f"{MACHINE}4, 0.0 cores busy", [new])).figures == [new]


def test_a_warm_up_outlasts_a_slow_fall_and_a_short_rest() -> None:
    assert not has_stopped_falling([0.98**turn for turn in range(30)])
    assert not has_stopped_falling([9, 8, 7, 6, 5, 4, 3, 3, 3])
    assert not has_stopped_falling([9, 8, 7, 6, 5, 4, 3, 9, 9])
    assert has_stopped_falling([9, 6, 4, 3, 3.1, 2.9, 3, 3.1, 3])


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
    for name in ("FRONT_PAGE", "USERS_PAGE", "RESULTS_PAGE"):
        monkeypatch.setattr(pages, name, tmp_path / name)
        (tmp_path / name).write_text(f"before\n{pages.BEGIN}\nearlier figures\n{pages.END}\nafter\n")

    assert status_of(monkeypatch, "--write-page", "--from-json", saved, "beside_kafka") == 0

    assert results.load() == earlier | {"beside_kafka": results.Result(MACHINE, FIGURES[:2])}
    for page in (pages.USERS_PAGE, pages.RESULTS_PAGE):
        text = page.read_text(encoding="utf-8")
        assert text.startswith("before\n")
        assert text.endswith("\nafter\n")
        assert "earlier figures" not in text
        assert "kraft-node 1.2.3" in text
        assert earlier["queues"].version in text
    assert "| an idle node's memory | 71 MB | 420 MB |" in pages.FRONT_PAGE.read_text(encoding="utf-8")
    with pytest.raises(SystemExit):
        status_of(monkeypatch, "--write-page", "--from-json", saved, "restore")


@pytest.mark.parametrize(
    ("kept_up", "cells"),
    [
        ((2, 2), "2 ms (2 to 2) | 4 ms (4 to 4) | 0.5"),
        ((2, 1), "2 ms (2 to 2) | did not keep up | "),
        ((1, 2), "did not keep up | 4 ms (4 to 4) | "),
    ],
)
def test_a_ratio_needs_both_products_to_keep_up_in_most_rounds(kept_up: tuple[int, int], cells: str) -> None:
    own = [Outcome({("p50", "ms"): 2}, number < kept_up[0]) for number in range(3)]
    theirs = [Outcome({("p50", "ms"): 4}, number < kept_up[1]) for number in range(3)]
    figures = [replace(each, benchmark="beside_kafka") for each in medians("load", own, "Kafka", theirs)]
    assert tables.markdown_tables(figures, ["beside_kafka"], "").endswith(f"| load: p50 | plain | {cells} |")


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
