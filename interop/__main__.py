"""Run third-party clients: `python -m interop [CLIENT…]`, or `make interop`.

Every client runs the same steps; see interop/README.md. The exit status is 1 if:
- an outcome differs from Apache Kafka's and interop/known_differences.toml gives no reason,
- a client of the schema registry fails a step,
- Connect, Streams, MirrorMaker or Flink loses or repeats a record,
- the move from Apache Kafka and back loses or repeats a record, or a step of the move fails,
- a reader of an Iceberg table does not find exactly the committed records,
- a table that Debezium fills differs from its source, or
- no client could be run, or a named client could not be run.
"""

import argparse
import asyncio
import contextlib
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from rich.console import Console

from interop import apache_kafka, page
from interop.clients import CACHE, Client, InstallError, every_client, prepare
from interop.execution import Report, run
from interop.iceberg import run as iceberg
from interop.judgement import Difference, differences, known_differences
from interop.move import run as move
from interop.recording import KAFKA, OURS, Recording
from interop.registry import run as registry
from interop.stack import programs
from interop.stack.trials import PROGRAMS, RECORDS, run_trial
from interop.steps import FAILED, MISSING
from interop.targets import Target, Unavailable, ours
from kraft.admin.operations.errors import OperationError
from kraft.launch.children import StartError

_CONSOLE = Console(highlight=False, soft_wrap=True)
_OWN_RUNS = {move.NAME: move.run_move, iceberg.NAME: iceberg.run_readers, iceberg.CDC: iceberg.run_cdc}
_TRIALS = (*PROGRAMS, *_OWN_RUNS)


def arguments() -> argparse.Namespace:
    """The command line."""
    only_ours = [registry.ALL, *registry.registry_clients()]
    clients = [*every_client(), *only_ours, *_TRIALS]
    parser = argparse.ArgumentParser(prog="python -m interop", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("clients", nargs="*", metavar="CLIENT", help=", ".join(clients))
    parser.add_argument(
        "--against", default="ours", metavar="WHAT", help="ours (the default), kafka, or HOST:PORT,…"
    )
    parser.add_argument(
        "--compare", action="store_true", help="against ours, and against Apache Kafka as well"
    )
    parser.add_argument(
        "--write-table", action="store_true", help="renew interop/recordings/ and docs/compatibility.md"
    )
    parser.add_argument(
        "--jobs", type=int, default=1, metavar="N", help="number of clients to run in parallel"
    )
    parser.add_argument("--list", action="store_true", help="list the clients that this machine can run")
    chosen = parser.parse_args()
    if unknown := set(chosen.clients) - set(clients):
        parser.error(f"unknown: {', '.join(sorted(unknown))}; there are {', '.join(clients)}")
    if chosen.against not in ("ours", "kafka") and ":" not in chosen.against:
        parser.error("--against is ours, kafka, or HOST:PORT,…")
    if chosen.against != "ours" and chosen.compare:
        parser.error("--compare and --against cannot be combined")
    if chosen.against != "ours" and set(_TRIALS) & set(chosen.clients):
        parser.error(f"{', '.join(_TRIALS)} start their own brokers, and run only against ours")
    if chosen.against != "ours" and set(only_ours) & set(chosen.clients):
        parser.error("the registry's clients run only against ours")
    return chosen


def runnable_clients(names: Sequence[str]) -> list[Client]:
    """Install and return the clients that this machine can run. Prints a reason for each skipped client."""
    clients = every_client() | registry.registry_clients()
    found = []
    for name in names or every_client():
        try:
            prepare(clients[name])
        except Unavailable as reason:
            _CONSOLE.print(f"left out: {reason}")
        else:
            found.append(clients[name])
    return found


def _started(against: str, folder: Path) -> contextlib.AbstractAsyncContextManager[Target]:
    if against == "ours":
        return ours(folder)
    return apache_kafka.running(CACHE, folder)


@contextlib.asynccontextmanager
async def target(against: str) -> AsyncIterator[Target]:
    """The cluster that the command line selects. Raises Unavailable or StartError."""
    if against not in ("ours", "kafka"):
        yield Target(against, against, 1)
        return
    with tempfile.TemporaryDirectory(prefix="kraft-interop-") as folder:
        async with _started(against, Path(folder)) as running:
            yield running


async def run_all(clients: Sequence[Client], against: str, jobs: int) -> tuple[str, list[Report]]:
    """The cluster's title and each client's report, in the order of the clients."""
    free = asyncio.Semaphore(jobs)

    async def one(client: Client, at: Target) -> Report:
        async with free:
            _CONSOLE.print(f"{client.name} against {at.title} …")
            return await run(client, at)

    async with target(against) as at, asyncio.TaskGroup() as group:
        tasks = [group.create_task(one(client, at)) for client in clients]
    return at.title, [task.result() for task in tasks]


def judge(reports: Sequence[Report], against: str, kafka: Recording) -> list[Difference]:
    """Find the run's failures: unexplained differences, and steps that fail on Apache Kafka."""
    known = known_differences()
    bad = []
    for report in reports:
        outcomes = {step: each.outcome for step, each in report.outcomes.items()}
        found = differences(report.client, outcomes, kafka.outcomes(report.client), known)
        if against == "kafka":
            bad += [each for each in found if each.ours in (FAILED, MISSING)]
        else:
            bad += [each for each in found if not each.reason]
    return bad


def show(title: str, reports: Sequence[Report], bad: Sequence[Difference]) -> None:
    """Print the table, then the problems."""
    by_name = {report.client: report for report in reports}
    _CONSOLE.print(
        page.run_table(title, reports, {(each.client, each.step) for each in bad}), soft_wrap=False
    )
    for each in bad:
        detail = by_name[each.client].outcome(each.step).detail
        _CONSOLE.print(
            f"{each.client} {each.step}: {each.ours}, should be {each.kafka}: {detail}", markup=False
        )
    for report in reports:
        if report.trouble:
            _CONSOLE.print(f"{report.client}: {report.trouble}\n{report.stderr[-3000:]}", markup=False)


def main() -> int:
    """Returns the exit status."""
    chosen = arguments()
    named = [each for each in chosen.clients if each in _TRIALS]
    names = set(chosen.clients)
    runs_all = not names and chosen.against == "ours"
    stack = list(_TRIALS) if runs_all else named
    chosen.clients = [each for each in chosen.clients if each in every_client()]
    status = _run_clients(chosen) if chosen.clients or not names else 0
    if selected := [each for each in registry.registry_clients() if runs_all or names & {each, registry.ALL}]:
        status |= _run_registry(chosen, selected, may_skip=runs_all)
    if not chosen.list:
        for name in stack:
            try:
                status |= _OWN_RUNS[name]() if name in _OWN_RUNS else _run_program(name)
            except Unavailable as reason:
                _CONSOLE.print(f"left out: {name}: {reason}", markup=False)
                status |= bool(named)
    return status


def _run_registry(chosen: argparse.Namespace, names: Sequence[str], *, may_skip: bool) -> int:
    try:
        clients = runnable_clients(names)
        if chosen.list:
            return _list(clients)
        reports = asyncio.run(registry.run_clients(clients))
    except (InstallError, StartError) as error:
        _CONSOLE.print(str(error), markup=False)
        return 1
    problems = [line for report in reports for line in registry.problems(report)]
    _CONSOLE.print(registry.results(reports), *problems, sep="\n", markup=False)
    if chosen.write_table and len(clients) == len(registry.registry_clients()):
        registry.write_page(reports)
    return int(bool(problems) or (len(clients) < len(names) and not may_skip))


def _list(clients: Sequence[Client]) -> int:
    _CONSOLE.print("\n".join(f"{each.name}: {each.title} ({each.language})" for each in clients))
    return 0


def _run_program(name: str) -> int:
    """Run a trial, and keep the files of a failed trial. Raises Unavailable."""
    jars = programs.download_flink() if name == "flink" else programs.download()
    title = f"{name} {programs.version(jars)}"
    folder = Path(tempfile.mkdtemp(prefix="kraft-interop-"))
    _CONSOLE.print(f"{title} through a broker's death …")
    try:
        tally = asyncio.run(run_trial(name, jars, folder))
    except (StartError, OperationError) as error:
        _CONSOLE.print(f"{title}: {error}", markup=False)
    else:
        _CONSOLE.print(f"{title}: {tally.arrived:,} of {RECORDS:,} records, and {tally.surplus:,} too many")
        if tally.is_exact:
            shutil.rmtree(folder)
            return 0
    _CONSOLE.print(f"the logs are in {folder}")
    return 1


def _run_clients(chosen: argparse.Namespace) -> int:
    try:
        clients = runnable_clients(chosen.clients)
        if chosen.list:
            return _list(clients)
        if not clients:
            _CONSOLE.print("no client could be run")
            return 1
        return _run(chosen, clients)
    except (InstallError, StartError, Unavailable) as error:
        _CONSOLE.print(str(error), markup=False)
        return 1


def _run(chosen: argparse.Namespace, clients: Sequence[Client]) -> int:
    # Skipping a named client counts as a failure.
    failed = len(clients) < len(chosen.clients)
    recordings = {"kafka": Recording.read(KAFKA), "ours": Recording.read(OURS)}
    for against in ("kafka", "ours") if chosen.compare else (chosen.against,):
        title, reports = asyncio.run(run_all(clients, against, chosen.jobs))
        if against in recordings:
            recordings[against].renew(title, reports)
        bad = judge(reports, against, recordings["kafka"])
        show(title, reports, bad)
        failed = failed or bool(bad) or any(report.trouble for report in reports)
    if chosen.write_table:
        recordings["kafka"].write(KAFKA)
        recordings["ours"].write(OURS)
        text = page.generated(recordings["ours"], recordings["kafka"], known_differences(), every_client())
        page.write_page(text)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
