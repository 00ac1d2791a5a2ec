"""Measure the project's performance: `python -m benchmarks [NAME …]`, or `make bench`.

The benchmarks use real node processes and real clients. A final table shows each figure.
benchmarks/README.md explains the figures.
"""

import argparse
import asyncio
import dataclasses
import importlib
import inspect
import json
import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import machine, pages, results, tables
from benchmarks.bench import Bench
from benchmarks.figures import Figure, text_table
from benchmarks.measured.broker_loads import LOADS
from benchmarks.measured.neighbours import TRIALS
from benchmarks.profiles import Profiles
from kafkawire.kernels import IS_COMPILED

MEASURED = (
    "small_requests",
    "processes",
    "acls",
    "validation",
    "light_tailing",
    "bulk_writer",
    "long_line",
    "paused_leader",
    "overload",
    "neighbours",
    "autopilot",
    "test_kit",
    "suites",
    "large_restarts",
    "large_metadata",
    "metadata_commit",
    "transactions",
    "queues",
    "celery_tasks",
    "mirrors",
    "backups",
    "restore",
    "registry",
    "clients",
    "arrow",
    "cold_reads",
    "tiered_reads",
    "beside_kafka",
    "broker_loads",
    "single_copy",
)
ADMIN = (
    "record_filter",
    "command_start",
)
NAMES = MEASURED + ADMIN
"""Modules of `measured` and `admin` with an asynchronous `measure`, in the order they run."""


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__.partition("\n")[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"what to measure: {', '.join(NAMES)}")
    parser.add_argument(
        "--beside-kafka",
        action="store_true",
        help="only the comparison with Apache Kafka; needs Java 25 and Maven",
    )
    parser.add_argument(
        "--load",
        action="append",
        choices=LOADS,
        default=[],
        help="only this load of broker_loads; repeatable",
    )
    parser.add_argument(
        "--neighbour",
        action="append",
        choices=TRIALS,
        default=[],
        help="only this trial of neighbours; repeatable",
    )
    parser.add_argument(
        "--against",
        type=os.path.abspath,
        metavar="PYTHON",
        help="in broker_loads, compare with this interpreter's kraft-node instead of Apache Kafka",
    )
    parser.add_argument("--quick", action="store_true", help="fewer records and rounds; rougher figures")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the figures to this file")
    parser.add_argument(
        "--markdown",
        action="store_true",
        help="print tables as in benchmarks/RESULTS.md; by default, that page's",
    )
    parser.add_argument(
        "--write-page", action="store_true", help="store the figures, and renew the tables of the pages"
    )
    parser.add_argument(
        "--from-json", type=Path, metavar="FILE", help="use the figures of a saved run instead of measuring"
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
    if chosen.beside_kafka:
        chosen.names = list(dict.fromkeys([*chosen.names, "broker_loads", "beside_kafka"]))
    if (chosen.load or chosen.against) and chosen.names != ["broker_loads"]:
        parser.error("--load and --against need the one name broker_loads")
    if chosen.neighbour and chosen.names != ["neighbours"]:
        parser.error("--neighbour needs the one name neighbours")
    if chosen.against and chosen.write_page:
        parser.error("the pages compare with Apache Kafka, so --write-page excludes --against")
    if chosen.write_page and (unlisted := set(chosen.names) - set(tables.SUBJECTS)):
        parser.error(f"no page has the figures of {', '.join(sorted(unlisted))}")
    if chosen.write_page and not chosen.from_json and not IS_COMPILED:
        parser.error("the pages show the default install, whose kernels are compiled. Run `make kernels`")
    chosen.markdown |= chosen.write_page
    chosen.names = chosen.names or list(tables.SUBJECTS if chosen.markdown else NAMES)
    return chosen


def run(bench: Bench, names: list[str], file: Path | None) -> tuple[list[Figure], str]:
    """Run the benchmarks in turn, and return the figures and the machine. `file` is renewed after each."""
    # An installed node has cached bytecode, so compilation must not count as startup time.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    described = machine.describe() + (", with `--quick`" if bench.quick else "")
    figures: list[Figure] = []

    def keep(name: str, measured: Sequence[Figure]) -> None:
        for each in measured:
            build = "default" if each.build == "plain" and IS_COMPILED else each.build
            figures.append(dataclasses.replace(each, benchmark=name, build=build))
        if file is not None:
            rows = [figure.as_json() for figure in figures]
            document = {"machine": described, "quick": bench.quick, "figures": rows}
            file.write_text(json.dumps(document, indent=2, ensure_ascii=False) + "\n", encoding="utf-8")

    async def measure(name: str) -> None:
        module = importlib.import_module(f"benchmarks.{'admin' if name in ADMIN else 'measured'}.{name}")
        print(f"{name}: {(inspect.getdoc(module) or '').splitlines()[0]}", flush=True)
        measuring = module.measure(bench)
        if inspect.isasyncgen(measuring):  # an interrupted run then keeps the finished parts
            async for part in measuring:
                keep(name, part)
        else:
            keep(name, await measuring)

    for name in names:
        started = time.monotonic()
        with bench.attempt(name):
            asyncio.run(measure(name))
        bench.say(f"took {time.monotonic() - started:.0f} s")
    return figures, described


def main() -> int:
    """Return 1 if a benchmark has failed."""
    chosen = arguments()
    profiles = Profiles(chosen.profile, chosen.clock) if chosen.profile else None
    bench = Bench(chosen.quick, chosen.directory, profiles, chosen.load, chosen.against, chosen.neighbour)
    if chosen.from_json:
        document = json.loads(chosen.from_json.read_text(encoding="utf-8"))
        figures = [
            Figure.from_json(each) for each in document["figures"] if each["benchmark"] in chosen.names
        ]
        described = document["machine"]
    else:
        figures, described = run(bench, chosen.names, chosen.json)
    if chosen.markdown:
        print(tables.markdown_tables(figures, chosen.names, described))
        if chosen.write_page:
            pages.renew(results.by_benchmark(figures, described))
    else:
        print(f"\n{text_table(figures)}\n\nMachine: {described}.")
    for failure in bench.failures:
        print(f"failed: {failure}", file=sys.stderr)
    return 1 if bench.failures else 0


if __name__ == "__main__":
    sys.exit(main())
