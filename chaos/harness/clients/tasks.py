"""The task of one client process, passed as JSON on its command line."""

import json
from dataclasses import asdict, dataclass
from enum import StrEnum

MAX_UNSETTLED = 20_000
"""Maximum in-flight records per producer; bounds the backlog during an outage."""

BURST = 100
"""Maximum records sent to one partition before moving to the next."""

KEYS = 7


class Library(StrEnum):
    """The client libraries."""

    CONFLUENT = "confluent"
    AIOKAFKA = "aiokafka"
    KRAFT = "kraft"


class ClientRole(StrEnum):
    """The role of a client."""

    PRODUCE = "produce"
    READ = "read"
    GROUP = "group"
    COPY = "copy"
    WORK = "work"
    READ_BACK = "read-back"


@dataclass(frozen=True, slots=True)
class Task:
    """One client's task.

    The client works on `topic`; a copier writes to `target`; the read-back reads `topics`.

    A producer sends `records` at `rate` per second, numbered from `first_record`. `size` is the payload in
    bytes. The records of a producer with a `group` are tasks for that share group, and have a header. In a
    secure run, `logins` is the folder with the users' files.
    """

    name: str
    library: Library
    role: ClientRole
    bootstrap: str
    journal: str
    topics: tuple[tuple[str, int], ...]
    target: str = ""
    group: str = ""
    first_record: int = 0
    records: int = 0
    rate: float = 0.0
    size: int = 100
    logins: str = ""

    @property
    def topic(self) -> str:
        return self.topics[0][0]

    @property
    def partitions(self) -> int:
        return self.topics[0][1]


def encode_task(task: Task) -> str:
    """Encode a task as JSON."""
    return json.dumps(asdict(task))


def decode_task(text: str) -> Task:
    """Decode a task. Raises ValueError, TypeError or KeyError for invalid text."""
    fields = json.loads(text)
    fields["library"] = Library(fields["library"])
    fields["role"] = ClientRole(fields["role"])
    fields["topics"] = tuple((str(name), int(count)) for name, count in fields["topics"])
    return Task(**fields)


class Pace:
    """Paces a producer's `records` at `rate` per second, in round-robin bursts over the partitions."""

    def __init__(self, task: Task, now: float) -> None:
        self._task = task
        self._began = now
        self._sent = 0
        self._burst = 0
        self.unsettled = 0

    @property
    def finished(self) -> bool:
        """True when everything has been sent."""
        return self._sent >= self._task.records

    def next_burst(self, now: float) -> tuple[int, int, int, int] | None:
        """The burst due now, as (partition, key, first record, count), or None."""
        due = min(self._task.records, int((now - self._began) * self._task.rate) + 1)
        count = min(due - self._sent, BURST, MAX_UNSETTLED - self.unsettled)
        # Hold back a small burst, unless it is the last or a full second's worth.
        if count <= 0 or (count < min(BURST // 4, self._task.rate) and due < self._task.records):
            return None
        first = self._task.first_record + self._sent
        partition = self._burst % self._task.partitions
        key = self._burst % KEYS
        self._burst += 1
        self._sent += count
        self.unsettled += count
        return partition, key, first, count


def payload(task: Task) -> bytes:
    """The payload that a record carries besides its number."""
    return b"x" * task.size


def wire_key(key: int) -> bytes:
    """A record's key on the wire."""
    return b"%d" % key
