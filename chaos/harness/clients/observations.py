"""Live counts, latencies and waits of a run, taken from the clients' journals."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from chaos.harness.clients.journal import NONE, JournalLine, SentRun, parse_line
from chaos.judge.history import Acquired, Outcome
from chaos.judge.history_file import decode_event
from chaos.waits import WaitMeter

MAX_TAIL_BYTES = 4 * 1024 * 1024
"""Maximum bytes per read of a journal."""


READ_BACK = "read-back"
"""The client of the final read-back. Its reads do not count as throughput."""


@dataclass(slots=True)
class Second:
    """One second of a run; latencies are (seconds, how many records)."""

    acknowledged: int = 0
    read: int = 0
    latencies: list[tuple[float, int]] = field(default_factory=list)


@dataclass(slots=True)
class ClientCounts:
    """Totals over all processes of one client. `committed` and `aborted` count transactions."""

    sent: int = 0
    acknowledged: int = 0
    unknown: int = 0
    read: int = 0
    committed: int = 0
    aborted: int = 0
    last_note: str = ""


@dataclass(slots=True)
class _SentRuns:
    """A client's sent records, indexed by number."""

    firsts: list[int] = field(default_factory=list)
    runs: list[tuple[float, SentRun]] = field(default_factory=list)

    def add(self, at: float, run: SentRun) -> None:
        self.firsts.append(run.first)
        self.runs.append((at, run))

    def parts(self, first: int, count: int) -> Iterator[tuple[float, SentRun, int]]:
        """Yield (send time, run, record count) for the records from `first` on."""
        index = bisect_right(self.firsts, first) - 1
        while count > 0 and 0 <= index < len(self.runs):
            at, run = self.runs[index]
            taken = min(count, run.first + run.length - first)
            if taken <= 0:
                return
            yield at, run, taken
            first = first + taken
            count = count - taken
            index = index + 1


class Observations:
    """Aggregates the lines of all journals, each journal in order. Pure; times come from the lines.

    Waits cover plain producers only: the outcome of transactional records is decided when the transaction
    ends.
    """

    def __init__(self) -> None:
        self.clients: dict[str, ClientCounts] = defaultdict(ClientCounts)
        self.seconds: dict[int, Second] = defaultdict(Second)
        self.waits = WaitMeter()
        self._sent: dict[str, _SentRuns] = defaultdict(_SentRuns)

    @property
    def acknowledged(self) -> int:
        """Records of producers and copiers together."""
        return sum(counts.acknowledged for counts in self.clients.values())

    @property
    def read(self) -> int:
        """Records delivered to consumers, including redeliveries."""
        return sum(counts.read for counts in self.clients.values())

    def take(self, client: str, line: JournalLine) -> None:
        """Process one line of the journal `client`; `a#2` is the second process of `a`."""
        counts = self.clients[client.partition("#")[0]]
        match line.kind:
            case "S":
                run = line.sent()
                counts.sent += run.length
                self._sent[client].add(line.at, run)
                if run.transaction == NONE:
                    self.waits.sent(f"{run.topic}-{run.partition}", line.at, run.length)
            case "D":
                self._settled(client, counts, line)
            case "P":
                count = sum(run.length for run in line.reads())
                counts.read += count
                if client != READ_BACK:
                    self.seconds[int(line.at)].read += count
            case "Q" if isinstance(event := decode_event(line.fields[0]), Acquired):
                counts.read += len(event.records)
                self.seconds[int(line.at)].read += len(event.records)
            case "E":
                counts.committed += line.fields[1] == "1"
                counts.aborted += line.fields[1] == "0"
            case "B":
                counts.last_note = line.fields[0]
            case _:
                pass

    def _settled(self, client: str, counts: ClientCounts, line: JournalLine) -> None:
        settled = line.settled()
        second = self.seconds[int(line.at)]
        for sent_at, run, count in self._sent[client].parts(settled.first, settled.length):
            if run.transaction == NONE:
                self.waits.acknowledged(f"{run.topic}-{run.partition}", count, line.at)
            if settled.outcome is Outcome.ACKNOWLEDGED:
                second.latencies.append((line.at - sent_at, count))
        if settled.outcome is Outcome.ACKNOWLEDGED:
            counts.acknowledged += settled.length
            second.acknowledged += settled.length
        else:
            counts.unknown += settled.length


@dataclass(slots=True)
class Tail:
    """Follows a journal while it grows."""

    path: Path
    _position: int = 0

    def lines(self) -> Iterator[JournalLine]:
        """Whole lines that are new since the last call."""
        if not self.path.exists():
            return
        with open(self.path, "rb") as file:
            file.seek(self._position)
            data = file.read(MAX_TAIL_BYTES)
        end = data.rfind(b"\n") + 1
        self._position += end
        for text in data[:end].decode().splitlines():
            yield parse_line(text)
