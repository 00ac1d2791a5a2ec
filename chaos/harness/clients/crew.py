"""Starts the client processes of a run, follows their journals and stops them.

When a library fails, a new process resumes from the end of the journal.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import TracebackType
from typing import Self

from chaos.harness.clients.client_process import GAVE_UP
from chaos.harness.clients.observations import Observations, Tail
from chaos.harness.clients.tasks import ClientRole, Task, encode_task
from chaos.launch import module_command
from kraft.launch.children import ManagedProcess, StartError, concurrently

MAX_PROCESSES = 50
"""Maximum number of successive processes per client, between two restores."""

RECORDS_PER_PROCESS = 10**8
RECORDS_PER_CLIENT = 10**6 * RECORDS_PER_PROCESS
DRAIN_TIMEOUT = 150.0


class CrewError(Exception):
    """A client failed. The message has its name and last output."""


@dataclass(slots=True)
class _Member:
    task: Task
    process: ManagedProcess
    number: int = 1
    watch: asyncio.Task[None] | None = None
    is_ready: bool = True


class Crew:
    """All clients of a run; an async context manager that ends their processes on exit.

    In a secure run, `logins` is the folder with the users' files.
    """

    def __init__(self, directory: Path, observations: Observations, logins: Path | None = None) -> None:
        self._logins = str(logins or "")
        self._directory = directory
        self._observations = observations
        self._members: dict[str, _Member] = {}
        self._tails: dict[Path, Tail] = {}
        self.replaced = 0

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.kill()

    async def kill(self) -> None:
        """Kill all clients."""
        watches = [member.watch for member in self._members.values() if member.watch is not None]
        for watch in watches:
            watch.cancel()
        await asyncio.gather(*watches, return_exceptions=True)
        for member in self._members.values():
            if member.process.running:
                await member.process.kill()

    async def revive(self) -> None:
        """Let new processes go on with the work of the killed clients. Raises CrewError."""
        killed = [member for member in self._members.values() if member.watch and member.watch.cancelled()]
        await concurrently([self._replace(member) for member in killed])
        for member in killed:
            member.watch = asyncio.create_task(self._watch(member))

    @property
    def journals(self) -> list[Path]:
        """The journals of all processes started so far."""
        return [path for path in self._tails if path.exists()]

    async def start(self, tasks: Sequence[Task]) -> None:
        """Start clients at once; raises StartError."""
        for task in tasks:
            self._members[task.name] = _Member(task, self._process(task))
        await asyncio.gather(*(self._members[task.name].process.start() for task in tasks))
        for task in tasks:
            member = self._members[task.name]
            member.watch = asyncio.create_task(self._watch(member))

    def _process(self, task: Task) -> ManagedProcess:
        self._tails[Path(task.journal)] = Tail(Path(task.journal))
        arguments = module_command(
            "chaos.harness.clients.client_process", encode_task(replace(task, logins=self._logins))
        )
        return ManagedProcess(task.name, arguments, self._directory / f"{task.name}.log")

    async def _watch(self, member: _Member) -> None:
        """Supervise a client until it finishes. Raises CrewError if it cannot."""
        last = member.number + MAX_PROCESSES - 1
        while (status := await member.process.wait()) != 0:
            if status != GAVE_UP or member.number >= last:
                output = member.process.log_path.read_text(errors="replace").strip().splitlines()
                words = output[-1] if output else "no output"
                raise CrewError(f"client {member.process.name} ended with status {status}: {words}")
            await self._replace(member)

    async def _replace(self, member: _Member) -> None:
        self.read_journals()
        self.replaced += 1
        member.number += 1
        task = self._successor(member)
        member.process = self._process(task)
        member.is_ready = False
        try:
            await member.process.start()
        except StartError as error:
            raise CrewError(str(error)) from None
        member.is_ready = True

    def _successor(self, member: _Member) -> Task:
        """The remaining work, as a task for the client's next process."""
        task = member.task
        number = member.number
        sent = self._observations.clients[task.name].sent
        return replace(
            task,
            name=f"{task.name}#{number}",
            journal=str(self._directory / f"{task.name}#{number}.journal"),
            first_record=task.first_record + (number - 1) * RECORDS_PER_PROCESS,
            records=max(0, task.records - sent),
        )

    def read_journals(self) -> None:
        """Read new journal lines. Raises CrewError if a client has failed."""
        for path, tail in self._tails.items():
            for line in tail.lines():
                self._observations.take(path.stem, line)
        for member in self._members.values():
            if member.watch is not None and member.watch.done() and not member.watch.cancelled():
                member.watch.result()

    async def until_at_work(self) -> None:
        """Wait until copies are acknowledged, or records in a run without copiers, or the producers end."""
        members = self._of([ClientRole.COPY]) or self._of([ClientRole.PRODUCE])
        self.read_journals()
        counts = [self._observations.clients[member.task.name] for member in members]
        before = sum(count.acknowledged for count in counts)
        while self.running(ClientRole.PRODUCE) and sum(count.acknowledged for count in counts) == before:
            await self.done(ClientRole.PRODUCE, timeout=0.1)

    def running(self, *roles: ClientRole) -> list[str]:
        """The running clients with these roles."""
        return [member.task.name for member in self._of(roles) if not _has_ended(member)]

    def _of(self, roles: Sequence[ClientRole]) -> list[_Member]:
        return [member for member in self._members.values() if member.task.role in roles]

    async def done(self, *roles: ClientRole, timeout: float) -> None:
        """Wait until the clients of these roles have ended by themselves, or for `timeout` seconds."""
        waiting = [member.watch for member in self._of(roles) if member.watch is not None]
        await asyncio.wait(waiting, timeout=timeout)
        self.read_journals()

    async def finish(self, *roles: ClientRole, timeout: float = DRAIN_TIMEOUT) -> None:
        """Ask the clients with these roles to finish, and wait for them. Raises CrewError."""
        members = [member for member in self._of(roles) if not _has_ended(member)]
        try:
            async with asyncio.timeout(timeout):
                while not all(map(_has_ended, members)):
                    for member in members:
                        # Repeat the signal: a replacement process has not received it yet.
                        if member.is_ready:
                            member.process.send_sigterm()
                    waiting = [member.watch for member in members if member.watch is not None]
                    await asyncio.wait(waiting, timeout=1.0, return_when=asyncio.ALL_COMPLETED)
        except TimeoutError:
            names = ", ".join(member.process.name for member in members if not _has_ended(member))
            raise CrewError(f"not done {timeout:.0f} s after the last fault: {names}") from None
        self.read_journals()


def _has_ended(member: _Member) -> bool:
    return member.watch is None or member.watch.done()
