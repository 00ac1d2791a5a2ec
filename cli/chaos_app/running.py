"""Starts the cluster, conducts the trial, reports, and cleans up, also after Ctrl-C."""

import asyncio
import contextlib
import socket
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from cli.chaos_app.errors import UnfitProgramError
from cli.chaos_app.inputs import load_inputs
from cli.chaos_app.options import TrialOptions
from cli.chaos_app.progress import Progress
from cli.chaos_app.report import JSON_NAME, JUNIT_NAME, report_blocks, write_files
from cli.chaos_app.stage import CLUSTER_SECONDS, Stage
from cli.chaos_app.trial import Trial
from cli.chaos_app.verdict import INCONCLUSIVE, PASSED, TrialReport
from cli.dev.options import DevOptions
from cli.dev.planning import prepare_cluster
from cli.dev.prepared import PreparedCluster
from cli.dev.program import refuse_program
from cli.dev.report import warn
from cli.dev.resources import DeclaredResources
from cli.frame.execution import DEGRADED, INTERRUPTED
from cli.terminal.streams import Terminal, current_terminal
from kraft.admin.operations.errors import FAILURES, explain_failure
from kraft.admin.operations.target import Target
from kraft.launch.children import StartError
from kraft.launch.forking import ForkServer, fork_server
from kraft.process.bind_errors import bind_failure
from kraft.process.complaints import FAILURE, MISUSE, complain
from kraft.server.binding import LOOPBACKS, bind_addresses
from kraft.server.config import ConfigError
from kraft.system import loops
from kraft.system.signals import stop_signals

BROKERS: Final = 3
"""With a single broker, a broken connection can make librdkafka's transactions hang."""
_SINGLE_COPIES: Final = (
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
)
"""The proxy plays the brokers' failures, so replicas would only slow each commit down."""
_STATUSES: Final = {PASSED: 0, INCONCLUSIVE: DEGRADED}


def run_trial(options: TrialOptions) -> int:
    """Test the program, and return the exit status. Status 1 always means a finding."""
    if status := refuse_program(options.command[0]):
        return status
    terminal = current_terminal()
    try:
        report = _report_of(options, terminal)
        terminal.show(report_blocks(report))
        if options.out is not None:
            write_files(report, options.out)
    except KeyboardInterrupt, asyncio.CancelledError:
        terminal.note("interrupted: the program and the cluster are stopped")
        return INTERRUPTED
    except (UnfitProgramError, ConfigError, StartError, ValueError) as error:
        return complain(str(error), MISUSE)
    except FAILURES as failure:
        return complain(str(explain_failure(failure)), MISUSE)
    return _STATUSES.get(report.verdict, FAILURE)


def _report_of(options: TrialOptions, terminal: Terminal) -> TrialReport:
    with (
        _bound(options.port) as fixed_sockets,
        tempfile.TemporaryDirectory(prefix="kraft-chaos-", ignore_cleanup_errors=True) as scratch,
        fork_server(syncs=False) as forks,
    ):
        logs = options.out or Path(scratch)
        logs.mkdir(parents=True, exist_ok=True)
        for name in (JSON_NAME, JUNIT_NAME):  # CI must not take an old report for that of a failed trial
            (logs / name).unlink(missing_ok=True)
        resources = DeclaredResources(options.files, may_have_records=False) if options.files else None
        prepared = _prepare_cluster(options, resources, Path(scratch) / "cluster", forks)
        return loops.run(_conduct(options, prepared, resources, fixed_sockets, logs, terminal))


@contextlib.contextmanager
def _bound(port: int) -> Iterator[list[socket.socket]]:
    """Hold the fixed port throughout. If another cluster had it, the program might use that cluster."""
    try:
        sockets = bind_addresses(LOOPBACKS, port) if port else []
    except OSError as error:
        advice = "Stop that server. If the program takes its brokers from the environment, add --port 0."
        raise StartError(f"{bind_failure(f'port {port}', error)}. {advice}") from None
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(bound) for bound in sockets]


def _prepare_cluster(
    options: TrialOptions, resources: DeclaredResources | None, directory: Path, forks: ForkServer | None
) -> PreparedCluster:
    """The cluster of `kraft dev`, on free ports, and always with a schema registry."""
    cluster = DevOptions(
        controllers=1,
        brokers=BROKERS,
        data_dir=None,
        port=0,
        assignments=(f"num.partitions={options.partitions}", *_SINGLE_COPIES, *options.assignments),
        registry_port=options.registry_port or 0,
    )
    if resources is not None:
        resources.fit(cluster)
    return prepare_cluster(cluster, directory, warn, forks)


async def _conduct(
    options: TrialOptions,
    prepared: PreparedCluster,
    resources: DeclaredResources | None,
    fixed_sockets: Sequence[socket.socket],
    logs: Path,
    terminal: Terminal,
) -> TrialReport:
    _cancel_on_stop_signals()
    with contextlib.closing(Progress(terminal)) as progress:
        progress.begin("starting a cluster")
        async with prepared.cluster as cluster:
            await cluster.start(CLUSTER_SECONDS)
            async with Target(cluster.plan.bootstrap, timeout=CLUSTER_SECONDS) as target:
                stage = Stage(options, prepared, target, resources, fixed_sockets)
                await stage.reset_cluster()
                progress.close()
                inputs = await load_inputs(target, options.inputs)
                return await Trial(stage, inputs, progress, logs).conduct()


def _cancel_on_stop_signals() -> None:
    """Only the first signal cancels this task, so that a second one does not interrupt the clean-up."""
    task = asyncio.current_task()
    assert task is not None
    is_stopping = False

    def stop() -> None:
        nonlocal is_stopping
        if not is_stopping:
            is_stopping = True
            task.cancel()

    for number in stop_signals():
        asyncio.get_running_loop().add_signal_handler(number, stop)
