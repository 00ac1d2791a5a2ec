"""Reports the exits of the nodes of `dev`, and starts such nodes again on request."""

import asyncio
import os
from collections.abc import Sequence

from cli.dev.report import Say
from kraft.launch.children import ManagedProcess, StartError
from kraft.process.complaints import complaints_in
from kraft.system.children import describe_exit
from kraft.system.signals import user_signal


class NodeWatch:
    """Follows started nodes. With `may_restart`, SIGUSR1 starts each node that has exited."""

    def __init__(self, processes: Sequence[ManagedProcess], say: Say, *, may_restart: bool) -> None:
        self._processes = processes
        self._say = say
        self._restart_signal = user_signal() if may_restart else None
        self._watches: dict[ManagedProcess, asyncio.Task[None]] = {}
        self._all_ended = asyncio.Event()

    async def run(self) -> None:
        """Returns when all nodes have exited."""
        if self._restart_signal is not None:
            asyncio.get_running_loop().add_signal_handler(self._restart_signal, self._restart_ended)
        for process in self._processes:
            self._watch(process, is_restart=False)
        try:
            await self._all_ended.wait()
        finally:
            self._restart_signal = None
            watches = list(self._watches.values())
            for watch in watches:
                watch.cancel()
            await asyncio.gather(*watches, return_exceptions=True)

    def _restart_ended(self) -> None:
        for process in self._processes:
            if self._restart_signal is not None and process not in self._watches:
                self._watch(process, is_restart=True)

    def _watch(self, process: ManagedProcess, *, is_restart: bool) -> None:
        self._watches[process] = asyncio.create_task(self._follow(process, is_restart))

    async def _follow(self, process: ManagedProcess, is_restart: bool) -> None:
        try:
            if is_restart:
                await process.start(timeout=None)
                self._say(f"{process.name} runs again, with pid {process.pid}")
            self._report_exit(process, await process.wait())
        except StartError as error:
            self._say(str(error))
        del self._watches[process]
        if not self._watches:
            self._all_ended.set()
        elif self._restart_signal is not None:
            self._say(f"  to start it again: kill -USR1 {os.getpid()}")

    def _report_exit(self, process: ManagedProcess, status: int) -> None:
        self._say(f"{process.name} exited ({describe_exit(status)}); its log: {process.log_path}")
        for reason in complaints_in(process.log_tail()):
            self._say(f"  {reason}")
