"""Starts the cluster of `dev`, keeps it until a signal or the end of the command, and cleans up."""

import asyncio
import contextlib
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Awaitable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from cli.dev.environment import command_environment
from cli.dev.node_watch import NodeWatch
from cli.dev.options import DevOptions
from cli.dev.planning import has_data, prepare_cluster
from cli.dev.prepared import PreparedCluster
from cli.dev.program import CANNOT_RUN, refuse_program
from cli.dev.report import Say, address_lines, node_lines, warn
from cli.output import announce, remark
from kraft.launch.children import StartError, concurrently
from kraft.launch.forking import ForkServer, fork_server
from kraft.process.complaints import MISUSE, complain
from kraft.server.config import ConfigError
from kraft.system import loops
from kraft.system.foreground import ForegroundCommand, passed_signals, shell_status
from kraft.system.signals import stop_signals
from logstore.disk.storage import StorageError

if TYPE_CHECKING:
    from cli.dev.resources import DeclaredResources

SLOW_START_SECONDS = 30.0
"""Time after which a start says where its logs are."""


def run_dev(options: DevOptions) -> int:
    """Run the cluster until SIGINT, SIGTERM or SIGHUP, or for the command; returns the exit status."""
    if options.command and (status := refuse_program(options.command[0])):
        return status
    with fork_server(syncs=options.data_dir is not None) as forks:
        return shell_status(_run_in_directory(options, forks))


def _run_in_directory(options: DevOptions, forks: ForkServer | None) -> int:
    """Returns an exit status, or the negative number of the signal that has ended the command."""
    say = remark if options.command else announce
    directory = options.data_dir or Path(tempfile.mkdtemp(prefix="kraft-dev-"))
    try:
        resources = None
        if options.files:
            from cli.dev.resources import DeclaredResources

            resources = DeclaredResources(options.files, may_have_records=has_data(directory))
            options = resources.fit(options)
        if options.compose:
            from cli.dev.compose.planning import prepare_compose

            prepared = prepare_compose(options, directory, say, forks)
        else:
            prepared = [prepare_cluster(options, directory, say, forks)]
        return loops.run(_Supervisor(prepared, options, resources, say).run())
    except ConfigError as error:
        for mistake in error.mistakes:
            complain(mistake)
        return MISUSE
    except ValueError as error:
        return complain(str(error), MISUSE)
    except (StartError, StorageError) as error:
        return complain(str(error))
    except OSError as error:
        advice = "Choose another --data-dir." if error.filename else ""
        return complain(f"cannot run a cluster in {directory}: {error.strerror or error}", advice=advice)
    finally:
        if options.data_dir is None:
            shutil.rmtree(directory, ignore_errors=True)


class _Supervisor:
    """One run of a cluster. A signal stops the cluster, unless a command runs and gets that signal.

    A Compose file may have further clusters. Only the first gets `--apply` and the command's variables.
    """

    def __init__(
        self,
        prepared: Sequence[PreparedCluster],
        options: DevOptions,
        resources: DeclaredResources | None,
        say: Say,
    ) -> None:
        self._prepared = prepared
        self._clusters = [prepared_cluster.cluster for prepared_cluster in prepared]
        self._cluster = self._clusters[0]
        self._words = options.command
        self._is_kept = options.data_dir is not None
        self._has_file = bool(options.compose)  # its planning names each port beyond loopback
        self._resources = resources
        self._say = say
        self._command: ForegroundCommand | None = None
        self._stop = asyncio.Event()
        self._stop_signal = signal.SIGTERM

    async def run(self) -> int:
        for number in passed_signals() if self._words else stop_signals():
            asyncio.get_running_loop().add_signal_handler(number, self._on_signal, number)
        async with contextlib.AsyncExitStack() as running:
            for cluster in self._clusters:
                await running.enter_async_context(cluster)
            if not await _completes(self._start(), self._stop):
                return -self._stop_signal if self._words else 0  # a command that never ran has not succeeded
            return await (self._run_command() if self._words else self._serve())

    def _on_signal(self, number: signal.Signals) -> None:
        if self._command is not None:
            self._command.pass_on(number)
        else:
            self._stop_signal = number
            self._stop.set()

    async def _start(self) -> None:
        cluster = self._cluster
        before = time.monotonic()
        note = f"still starting; the logs are {cluster.plan.directory}/*.log   (Ctrl-C stops)"
        timer = asyncio.get_running_loop().call_later(SLOW_START_SECONDS, self._say, note)
        try:
            await concurrently([local_cluster.start(timeout=None) for local_cluster in self._clusters])
        finally:
            timer.cancel()
        for line in node_lines(self._clusters, time.monotonic() - before):
            self._say(line)
        for prepared in self._prepared:
            await prepared.set_up(self._say)
        if self._resources is not None:
            self._say(await self._resources.apply(self._prepared[0]))
        if cluster.plan.container_host is not None and cluster.security is None and not self._has_file:
            warn(
                "--container-host: anyone who can reach this machine can read and change the cluster's data."
            )
        for line in address_lines(self._clusters, kept=self._is_kept, has_command=bool(self._words)):
            self._say(line)

    async def _serve(self) -> int:
        if await _completes(self._report_ends(), self._stop):
            advice = "See their logs." if self._is_kept else "Start with --data-dir to keep their logs."
            return complain("the cluster has stopped: all nodes have exited", advice=advice)
        self._say("stopping …")
        await self._stop_nodes()
        return 0

    async def _run_command(self) -> int:
        try:
            self._command = ForegroundCommand(self._words, command_environment(os.environ, self._cluster))
        except OSError as error:
            status = complain(f"cannot run {self._words[0]}: {error.strerror or error}", CANNOT_RUN)
        else:
            reporting = asyncio.create_task(self._report_ends())
            status = await self._command.wait()
            reporting.cancel()
        await self._stop_nodes()
        return status

    async def _stop_nodes(self) -> None:
        await concurrently([cluster.stop() for cluster in self._clusters])

    async def _report_ends(self) -> None:
        """Returns when no node is left. A command gets the signal that would start nodes again."""
        processes = [process for cluster in self._clusters for process in cluster.processes.values()]
        await NodeWatch(processes, self._say, may_restart=not self._words).run()


async def _completes(work: Awaitable[object], stop: asyncio.Event) -> bool:
    """Await `work`; cancel it and return False if `stop` is set first."""
    working = asyncio.ensure_future(work)
    stopping = asyncio.create_task(stop.wait())
    await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    working.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await working
    return not stop.is_set()
