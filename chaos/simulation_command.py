"""`python -m chaos sim` and `python -m chaos mutants`: seeded histories in virtual time."""

import asyncio
import logging
import signal
import sys
import time
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import Annotated, NamedTuple

import typer
from rich.console import Console

from chaos.cluster.plan import LENGTH, Plan
from chaos.cluster.shrinking import shrink
from chaos.cluster.simulation import ClusterResult
from chaos.harness.options import OptionError, parse_seed
from chaos.quorum.simulation import QuorumResult
from chaos.simulation.layers import (
    LAYERS,
    LayerResult,
    find,
    ignore_finalizer_errors,
    run_plan,
    run_plan_in_worker,
    run_seeds,
)
from kafkawire.shell_words import shell_safe
from kraft.process.complaints import MISUSE, complain
from kraft.system import posix

LayerName = Annotated[
    str, typer.Option(help=" | ".join(f"{name}: {layer.what}" for name, layer in LAYERS.items()))
]
Jobs = Annotated[int, typer.Option(min=1, max=256, help="Processes that run histories at the same time")]


class _WithProcess(logging.Formatter):
    """Formats a node's log record as a trace line."""

    def format(self, record: logging.LogRecord) -> str:
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            name = ""
            now = 0.0
        else:
            name = getattr(loop, "name", "")
            now = loop.time()
        fields = getattr(record, "kraft_fields", {})
        values = " ".join(f"{key}={value}" for key, value in fields.items())
        return f"{now:.6f} {name} {record.getMessage()} {values}"


def sim(
    seed: Annotated[str, typer.Option(help="The first seed")] = "0",
    histories: Annotated[int, typer.Option(min=1, help="Number of seeds")] = 1,
    jobs: Jobs = 1,
    layer: LayerName = "cluster",
    trace: Annotated[bool, typer.Option(help="Print what happens, a line for each event")] = False,
    shrink_: Annotated[
        bool,
        typer.Option(
            "--shrink",
            help="Make a failing history smaller: leave out faults and clients while it still fails",
        ),
    ] = False,
    without: Annotated[
        str,
        typer.Option(
            help="Comma-separated parts to omit: faults (pause), one of them (pause#3), clients (writer-1)"
        ),
    ] = "",
    length: Annotated[
        float, typer.Option(min=0.1, max=86_400, help="Virtual seconds of faults, or of a soak")
    ] = LENGTH,
    coverage: Annotated[
        bool, typer.Option(help="Count the cluster's faults and checks over all histories")
    ] = False,
) -> None:
    """Run histories of a simulated cluster; exit status 1 if one of them fails."""
    console = Console(emoji=False, highlight=False, soft_wrap=True, markup=False)
    check_layer(layer)
    first = _seed(seed, "--seed")
    plan = Plan(first, frozenset(filter(None, without.split(","))), length)
    special = trace or shrink_ or plan != Plan(first)
    if special and (LAYERS[layer].history_class is None or histories != 1):
        raise typer.BadParameter(
            "--trace, --shrink, --without and --length are for one history "
            "of the layers bucket, cluster, damage, defaults, mirrors, replication and soak"
        )
    if trace:
        raise typer.Exit(_trace(console, layer, plan))
    if shrink_:
        raise typer.Exit(_shrink(console, layer, plan))
    if special:
        outcome = run_plan_in_worker(plan, layer)
        if coverage:
            _print_coverage(console, [_coverage_of(outcome)])
        raise typer.Exit(_print_result(console, layer, plan, outcome))
    raise typer.Exit(_run_many(console, layer, first, histories, jobs, coverage=coverage))


def check_layer(layer: str) -> None:
    """Refuse an unknown value of `--layer`."""
    if layer not in LAYERS:
        raise typer.BadParameter(f"{layer!r} is not one of {', '.join(LAYERS)}", param_hint="--layer")


def _seed(text: str, option: str) -> int:
    """Parse a seed; exit with a one-line error if it is invalid."""
    try:
        return parse_seed(text, option)
    except OptionError as error:
        raise typer.Exit(complain(str(error), MISUSE)) from None


def _run_many(
    console: Console, layer: str, seed: int, histories: int, jobs: int, *, coverage: bool = False
) -> int:
    counts: list[Counter[str]] = []
    began = time.monotonic()
    failed = 0
    digest = 0
    for outcome in run_seeds(layer, seed, histories, jobs):
        digest = (digest * 31 + outcome.trace) & 0xFFFFFFFF
        if outcome.problem is not None:
            failed += 1
            _print_result(console, layer, Plan(outcome.seed), outcome)
        if coverage and isinstance(outcome, ClusterResult | QuorumResult):
            counts.append(_coverage_of(outcome))
    if counts:
        _print_coverage(console, counts)
    seconds = time.monotonic() - began
    pace = f"{histories / seconds * 60 / jobs:,.0f} a minute for each job"
    console.print(f"{histories} histories, {failed} failed, trace {digest:08x}, {seconds:.1f} s, {pace}")
    return 1 if failed else 0


def _coverage_of(outcome: ClusterResult | QuorumResult) -> Counter[str]:
    faults = outcome.faults if isinstance(outcome, ClusterResult) else ()
    return Counter(f"fault {fault.partition('#')[0]}" for fault in faults) + Counter(dict(outcome.exercised))


def _print_coverage(console: Console, counts: list[Counter[str]]) -> None:
    console.print("histories    times")
    for name, times in sorted(sum(counts, Counter[str]()).items()):
        console.print(f"{sum(name in counter for counter in counts):9}{times:9}  {name}")


def _trace(console: Console, layer: str, plan: Plan) -> int:
    ignore_finalizer_errors()
    handler = logging.StreamHandler(sys.stdout)
    handler.setFormatter(_WithProcess())
    logging.getLogger("kraft").addHandler(handler)
    logging.getLogger("kraft").setLevel(logging.INFO)
    # A closed pipe, as with `| head`, ends the program and is not a failure of the history.
    before = signal.signal(posix.signal.SIGPIPE, signal.SIG_DFL)
    try:
        return _print_result(console, layer, plan, run_plan(plan, layer, printed=True))
    finally:
        sys.stdout.flush()
        signal.signal(posix.signal.SIGPIPE, before)


def _print_result(console: Console, layer: str, plan: Plan, outcome: LayerResult) -> int:
    if outcome.problem is None:
        console.print(f"seed {outcome.seed} held, trace {outcome.trace:08x}")
        return 0
    console.print(f"seed {outcome.seed} FAILED: {outcome.problem}")
    chosen = [] if layer == "cluster" else ["--layer", layer]
    replay = shell_safe(t"kraft chaos sim {chosen} {plan.arguments().split()}")
    console.print(f"  replay: {replay}")
    return 1


def _shrink(console: Console, layer: str, plan: Plan) -> int:
    def print_plan(smaller: Plan) -> None:
        console.print(f"  still fails: {smaller.arguments()}")

    try:
        smallest, result = shrink(plan, partial(run_plan_in_worker, layer=layer), print_plan)
    except ValueError as error:
        console.print(str(error))
        return 0
    _print_result(console, layer, replace(smallest), result)
    console.print(f"  faults: {', '.join(result.faults) or 'none'}; clients: {', '.join(result.clients)}")
    return 1


class Search(NamedTuple):
    """A search for a planted bug in `within` histories from seed `first`, and its result."""

    layer: str
    name: str
    first: int
    within: int
    found: LayerResult | None
    seconds: float


TABLE_HEAD = """\
| planted bug | layer | what it does | found by | in | what the history showed |
|---|---|---|---|---|---|"""
SHOWN = 150
"""Maximum characters shown of a problem."""


def _line(search: Search) -> str:
    layer, name, first, within, found, seconds = search
    if found is None:
        return f"MISSED {layer:<12}{name:<32}in {within} histories, {seconds:.1f} s"
    number = found.seed - first + 1
    what = f"found  {layer:<12}{name:<32}seed {found.seed:<6}history {number:<6}{seconds:6.1f} s"
    return f"{what}\n       {(found.problem or '')[:SHOWN]}"


def _table_row(search: Search) -> str:
    layer, name, first, within, found, seconds = search
    what = LAYERS[layer].mutants[name].description
    cells = ["not found", f"{within} histories", ""]
    if found is not None:
        problem = (found.problem or "").replace("|", "\\|")
        shown = problem if len(problem) <= SHOWN else f"{problem[:SHOWN]}…"
        number = found.seed - first + 1
        looked_through = f"{number} {'history' if number == 1 else 'histories'}, {seconds:.1f} s"
        cells = [f"seed {found.seed}", looked_through, f"`{shown}`"]
    return f"| {' | '.join([f'`{name}`', layer, what, *cells])} |"


def mutants(
    only: Annotated[
        str, typer.Option(help="One bug by its name, or a layer: cluster, damage, replication, quorum")
    ] = "",
    within: Annotated[int, typer.Option(min=1, help="Histories to search for each bug")] = 10_000,
    first: Annotated[str, typer.Option(help="The first seed")] = "0",
    jobs: Jobs = 1,
    markdown: Annotated[bool, typer.Option(help="Print a table in Markdown")] = False,
) -> None:
    """Plant each known bug and search for a history that exposes it; exit status 1 if a bug is missed."""
    console = Console(emoji=False, highlight=False, soft_wrap=True, markup=False)
    chosen = [
        (layer, name)
        for layer, definition in LAYERS.items()
        for name in definition.mutants
        if only in ("", layer, name)
    ]
    if not chosen:
        raise typer.BadParameter(f"{only!r} is neither a planted bug nor a layer", param_hint="--only")
    seed = _seed(first, "--first")
    missed = 0
    describe = _table_row if markdown else _line
    if markdown:
        console.print(TABLE_HEAD)
    for layer, name in chosen:
        began = time.monotonic()
        found = find(layer, name, seed, within, jobs)
        seconds = time.monotonic() - began
        missed += found is None
        console.print(describe(Search(layer, name, seed, within, found, seconds)))
    if markdown:
        console.print()
    console.print(f"{len(chosen) - missed} of {len(chosen)} planted bugs found")
    raise typer.Exit(1 if missed else 0)
