"""Counts the programs' output against the fed numbers, and prints the counts as a table."""

from collections.abc import Sequence
from dataclasses import dataclass

from interop.move.programs import Program
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.requests import retry_while_unavailable
from kraft.admin.operations.target import Target as Client


@dataclass(frozen=True, slots=True)
class Count:
    """A program's whole output after a phase. `surplus` counts the repeats, and numbers never fed."""

    phase: str
    program: str
    fed: int
    lost: int
    surplus: int

    @property
    def is_exact(self) -> bool:
        """Whether each fed number has arrived once."""
        return self.lost == 0 and self.surplus == 0


async def count_output(client: Client, phase: str, program: Program, fed: int) -> Count:
    """Read all committed records of a program's output, which should be the numbers below `fed`."""
    query = RecordQuery(program.output)
    scan = await retry_while_unavailable(client, lambda: TopicScan.prepare(client, query))
    values = [record.value or b"" async for matches in scan.matches() for _, record in matches]
    arrived = len({program.number_in(value) for value in values}.intersection(range(fed)))
    return Count(phase, program.title, fed, lost=fed - arrived, surplus=len(values) - arrived)


def table(counts: Sequence[Count]) -> str:
    """One line for each phase and program."""
    line = "{:<20}{:<22}{:>7}{:>9}{:>6}{:>9}".format
    lines = [line("phase", "program", "fed", "arrived", "lost", "doubled")]
    for count in counts:
        numbers = (count.fed, count.fed - count.lost, count.lost, count.surplus)
        lines.append(line(count.phase, count.program, *(f"{number:,}" for number in numbers)))
    return "\n".join(lines)
