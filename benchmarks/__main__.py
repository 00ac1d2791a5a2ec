"""Measure the project's performance targets: `python -m benchmarks [NAME …]`, or `make bench`.

The benchmarks use real node processes and real clients. A final table shows each figure, its bound and
whether the bound is met. docs/benchmarks.md explains the figures.
"""

from __future__ import annotations

import argparse
import asyncio
import dataclasses
import importlib
import inspect
import json
import os
import sys
import time
from pathlib import Path

from benchmarks import baseline, machine
from benchmarks.bench import Bench
from benchmarks.figures import Figure, text_table
from benchmarks.page import markdown_tables
from benchmarks.profiles import Profiles
from interop.targets import Unavailable

MEASURED = (
    "throughput",
    "small_requests",
    "processes",
    "acls",
    "replicated",
    "replication_cost",
    "tailing",
    "long_line",
    "tls",
    "failover",
    "paused_leader",
    "autopilot",
    "startup",
    "idle_memory",
    "test_kit",
    "many_partitions",
    "large_restarts",
    "punctuality",
    "metadata_commit",
    "groups",
    "transactions",
    "queues",
    "celery_tasks",
    "loop_holds",
    "clients",
    "arrow",
    "beside_kafka",
)
ADMIN = (
    "record_filter",
    "console_messages",
    "command_start",
    "large_cluster",
    "as_code",
    "scrapes",
)
NAMES = MEASURED + ADMIN
"""Modules of `measured` and `admin` with a coroutine function `measure`, in the order they run."""


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__.partition("\n")[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"what to measure: {', '.join(NAMES)}")
    parser.add_argument(
        "--beside-kafka",
        action="store_true",
        help="one table of ratios to Apache Kafka, in about 7 minutes; needs Java 17 and Maven",
    )
    parser.add_argument("--quick", action="store_true", help="fewer records and rounds; rougher figures")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the figures to this file")
    parser.add_argument("--markdown", action="store_true", help="print the tables of docs/benchmarks.md")
    parser.add_argument(
        "--from-json",
        type=Path,
        action="append",
        metavar="FILE",
        help="print saved figures instead of measuring; a later file replaces the benchmarks that it has",
    )
    parser.add_argument(
        "--directory", type=Path, help="where nodes keep their data; default: a temporary one"
    )
    parser.add_argument(
        "--profile", type=Path, metavar="DIR", help="sample the nodes' stacks into DIR; figures get larger"
    )
    parser.add_argument("--clock", choices=("cpu", "wall"), default="cpu", help="what profiles count")
    chosen = parser.parse_args()
    if unknown := set(chosen.names) - set(NAMES):
        parser.error(f"unknown: {', '.join(sorted(unknown))}; there are {', '.join(NAMES)}")
    if chosen.beside_kafka and "beside_kafka" not in chosen.names:
        chosen.names.append("beside_kafka")
    return chosen


async def run(bench: Bench, names: list[str], figures: list[Figure]) -> None:
    """Run the benchmarks in turn. `figures` keeps the earlier results if a benchmark fails."""
    for name in names:
        module = importlib.import_module(f"benchmarks.{'admin' if name in ADMIN else 'measured'}.{name}")
        print(f"{name}: {(inspect.getdoc(module) or '').splitlines()[0]}", flush=True)
        try:
            figures += [dataclasses.replace(each, benchmark=name) for each in await module.measure(bench)]
        except (baseline.MissingError, Unavailable) as error:
            bench.say(f"left out: {error}")


def saved(files: list[Path]) -> tuple[list[Figure], str]:
    """The figures in files of `--json`, and their machines. The last file with a benchmark wins."""
    figures: list[Figure] = []
    machines: list[str] = []
    for file in files:
        document = json.loads(file.read_text(encoding="utf-8"))
        newer = [Figure.from_json(each) for each in document["figures"]]
        replaced = {figure.benchmark for figure in newer}
        figures = [figure for figure in figures if figure.benchmark not in replaced] + newer
        machines.append(document["machine"] + (", with `--quick`" if document["quick"] else ""))
    first = machines[0].split(", ")
    later = (", ".join(fact for fact in each.split(", ") if fact not in first) for each in machines[1:])
    return figures, "; in another run ".join([machines[0], *filter(None, dict.fromkeys(later))])


def main() -> int:
    """Return the exit status. A missed bound still gives 0, since the machine may be loaded."""
    chosen = arguments()
    table = markdown_tables if chosen.markdown else text_table
    if chosen.from_json:
        figures, described = saved(chosen.from_json)
        figures = [figure for figure in figures if not chosen.names or figure.benchmark in chosen.names]
        print(f"{table(figures)}\n\nMachine: {described}.")
        return 0
    # An installed node has cached bytecode, so compilation must not count as startup time.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    profiles = Profiles(chosen.profile, chosen.clock) if chosen.profile else None
    bench = Bench(chosen.quick, chosen.directory, profiles)
    described, started = machine.describe(), time.monotonic()
    figures = []
    try:
        asyncio.run(run(bench, chosen.names or list(NAMES), figures))
    finally:
        took = time.monotonic() - started
        print(f"took {took:.0f} s\n\n{table(figures)}\n\nMachine: {described}.", flush=True)
        if chosen.json is not None:
            rows = [figure.as_json() for figure in figures]
            document = {"machine": described, "quick": chosen.quick, "figures": rows}
            text = json.dumps(document, indent=2, ensure_ascii=False)
            chosen.json.write_text(f"{text}\n", encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
