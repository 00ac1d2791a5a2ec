"""The command `run` of `python -m chaos`."""

from pathlib import Path
from typing import Annotated, NamedTuple

import typer
from rich.console import Console

from chaos.harness.nemeses.registry import NEMESES, choose
from chaos.harness.options import (
    HarnessOptions,
    OptionError,
    parse_duration,
    parse_libraries,
    parse_nodes,
    parse_seed,
    parse_store,
    parse_workloads,
)
from chaos.harness.trial import run_chaos
from chaos.report.writing import ReportError
from chaos.soak.command import run_soak
from chaos.soak.options import parse_soak_options
from kafkawire.shell_words import shell_safe
from kraft.process.complaints import MISUSE, complain

RECORDS_A_SECOND = 500
SECONDS_A_FAILOVER = 60
"""The default limit of time for each failover that a run is asked for, besides the time between faults."""
FAULT_OPTIONS = ("nemesis", "failovers", "store", "every", "records", "workload", "clients")
"""The options that mean nothing to a soak."""

NemesisOption = Annotated[
    str | None,
    typer.Option(
        help="Comma-separated names, or all; default: all but power-cut, no-space and failed-directory. "
        f"Choices: {', '.join(NEMESES)}"
    ),
]
DurationOption = Annotated[
    str | None,
    typer.Option("--for", help="Duration of the faults or the soak: 90s, 10m, 1h (default: 1m; soak: 1h)"),
]
ClientsOption = Annotated[
    str | None,
    typer.Option(
        help="Comma-separated names: confluent, aiokafka, kraft; all that are installed if not given"
    ),
]
SoakOption = Annotated[
    bool,
    typer.Option(
        "--soak",
        help="Inject no faults: create and delete short-lived resources, and fail if a process grows",
    ),
]


def run_trial(
    context: typer.Context,
    nodes: Annotated[str, typer.Option(help="CONTROLLERS+BROKERS")] = "3+3",
    nemesis: NemesisOption = None,
    for_: DurationOption = None,
    failovers: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=100_000,
            help="Inject faults until this many failovers have happened; --for is then a limit",
        ),
    ] = None,
    secure: Annotated[
        bool, typer.Option("--secure", help="Use TLS for clients and between nodes, SCRAM and ACLs")
    ] = False,
    store: Annotated[str | None, typer.Option(help="Back up to a bucket: file or seaweedfs")] = None,
    every: Annotated[str, typer.Option(help="Minimum time between faults")] = "8s",
    seed: Annotated[str | None, typer.Option(help="Seed of the fault schedule (default: random)")] = None,
    records: Annotated[
        int | None,
        typer.Option(min=1, help="Number of records to produce; 500 for each second of --for if not given"),
    ] = None,
    workload: Annotated[
        str, typer.Option(help="Comma-separated names: produce, group, copy, queue, large (records of 70 MB)")
    ] = "produce,group,copy",
    clients: ClientsOption = None,
    out: Annotated[Path | None, typer.Option(help="Directory of the report; chaos-SEED if not given")] = None,
    keep: Annotated[bool, typer.Option(help="Leave data, logs and journals beside the report")] = False,
    soak: SoakOption = False,
) -> None:
    """Run clients against a cluster of real processes, inject faults, read everything back, and judge."""
    console = Console(emoji=False, markup=False)
    text = RunText(
        nodes=nodes,
        nemesis=nemesis,
        duration=for_,
        every=every,
        seed=seed,
        workload=workload,
        clients=clients,
        secure=secure,
        failovers=failovers,
        store=store,
    )
    try:
        if soak:
            _refuse_fault_options(context)
            status = run_soak(parse_soak_options(nodes, for_, seed, out, keep=keep), console)
        else:
            status = run_chaos(parse_options(text, records, out, keep=keep), console)
    except (OptionError, ReportError, OSError) as error:
        status = complain(str(error), MISUSE)
    raise typer.Exit(status)


def _refuse_fault_options(context: typer.Context) -> None:
    for name in FAULT_OPTIONS:
        source = context.get_parameter_source(name)
        if source is not None and source.name != "DEFAULT":
            raise OptionError(f"--{name}: a soak has its own workload, and injects no faults. Leave it out.")


class RunText(NamedTuple):
    """Unparsed options."""

    nodes: str
    nemesis: str | None
    duration: str | None
    every: str
    seed: str | None
    workload: str
    clients: str | None
    secure: bool = False
    failovers: int | None = None
    store: str | None = None


def parse_options(text: RunText, records: int | None, out: Path | None, *, keep: bool) -> HarnessOptions:
    """Parse and validate all options. Raises OptionError."""
    controllers, brokers = parse_nodes(text.nodes)
    every = parse_duration(text.every, "--every")
    usual = "1m" if text.failovers is None else f"{text.failovers * (SECONDS_A_FAILOVER + 4 * every):.0f}s"
    duration_text = usual if text.duration is None else text.duration
    duration = parse_duration(duration_text)
    seed = parse_seed(text.seed)
    store = parse_store(text.store)
    workloads = parse_workloads(text.workload)
    nemeses = choose(text.nemesis, controllers, brokers, store, workloads)
    records = int(duration * RECORDS_A_SECOND) if records is None else records
    command = shell_safe(
        t"kraft chaos run --nodes {text.nodes} --nemesis {','.join(nemeses)} --for {duration_text} "
        t"--every {text.every} --seed {seed} --records {records} --workload {text.workload}"
    )
    command += "" if text.failovers is None else f" --failovers {text.failovers}"
    command += " --secure" if text.secure else ""
    command += "" if store is None else f" --store {store}"
    return HarnessOptions(
        controllers=controllers,
        brokers=brokers,
        nemeses=nemeses,
        duration=duration,
        every=every,
        seed=seed,
        records=records,
        workloads=workloads,
        libraries=parse_libraries(text.clients),
        out=out or Path(f"chaos-{seed}"),
        keep=keep,
        command=command if text.clients is None else f"{command} --clients {text.clients}",
        secure=text.secure,
        failovers=text.failovers,
        store=store,
    )
