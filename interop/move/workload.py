"""Feeds consecutive numbers to the stack, and waits for the programs' output."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

from interop.move import programs
from interop.move.commands import PATIENCE, MoveError
from interop.move.counts import Count, count_output
from interop.move.database import Database
from interop.targets import Target
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target as Client

_WAVE = 500
_POLL_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Cluster:
    """A running cluster, and a connection to that cluster."""

    target: Target
    client: Client


async def wait_until(holds: Callable[[], Awaitable[bool]], failure: str) -> None:
    """Poll until a condition holds. Raises MoveError with the text `failure`."""
    now = asyncio.get_running_loop().time
    deadline = now() + PATIENCE
    while not await holds():
        if now() > deadline:
            raise MoveError(f"{failure} after {PATIENCE:.0f} s")
        await asyncio.sleep(_POLL_SECONDS)


class Workload:
    """The programs and their input through all phases. Each phase adds its results to `counts`."""

    def __init__(self, jars: Path, directory: Path, database: Database, counts: list[Count]) -> None:
        self.programs = programs.every_program(jars)
        self._jars = jars
        self._directory = directory
        self._database = database
        self._counts = counts
        self._fed = 0
        self._phases = 0

    @contextlib.asynccontextmanager
    async def phase(self, title: str, cluster: Cluster) -> AsyncIterator[None]:
        """Run the programs at a cluster, with work and a change of the table. Raises MoveError.

        The exit stops the programs, and counts their output since the first phase. A failed phase is counted
        too, so that the table shows which program has failed.
        """
        self._phases += 1
        print(f"\n# Phase {self._phases}: the programs run on {cluster.target.title}", flush=True)
        directory = self._directory / f"phase-{self._phases}"
        try:
            async with programs.running(
                self._jars,
                directory,
                cluster.target,
                self._database.port,
                creates_connector=self._phases == 1,
            ):
                await self.work(cluster)
                await self._database.add_column(f"added_in_phase_{self._phases}")
                await self.work(cluster)
                yield
        finally:
            counts = [await count_output(cluster.client, title, each, self._fed) for each in self.programs]
            self._counts += counts
        if inexact := [count.program for count in counts if not count.is_exact]:
            raise MoveError(f"records were lost or doubled: {', '.join(inexact)}")

    async def feed(self, cluster: Cluster) -> None:
        """Write the next numbers to the database and to the input topic."""
        numbers = range(self._fed, self._fed + _WAVE)
        self._fed = numbers.stop
        await self._database.insert(numbers)
        records = [RecordDraft(key=b"%d" % (number % 10), value=b"%d" % number) for number in numbers]
        await produce_records(cluster.client, programs.INPUT, records)

    async def work(self, cluster: Cluster) -> None:
        """Feed the next numbers, and wait until each program has put out all numbers. Raises MoveError."""
        await self.feed(cluster)
        for program in self.programs:
            await self._wait_for_output(cluster, program)

    async def _wait_for_output(self, cluster: Cluster, program: programs.Program) -> None:
        async def is_complete() -> bool:
            return (await count_output(cluster.client, "", program, self._fed)).lost == 0

        await wait_until(is_complete, f"the output of {program.title} is incomplete")
