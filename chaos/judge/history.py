"""A history: the operations of a cluster's clients and their outcomes, as events.

Simulated and real clusters write the same events, and `chaos.judge.anomalies` judges both. Events are in time
order; `at` is seconds of one clock. `client` names a producer, a consumer, or a transactional copier that is
both. Each client sends sequentially.

Every record has a unique number. Its value carries the number, so a reader can identify the record
(`encode_value`, `record_of`). An application retry after the producer gave up is a new record. A deleted and
recreated topic counts as a new topic with its own name.
"""

from enum import Enum
from typing import NamedTuple
from zlib import crc32

CHECKSUM_SIZE = 9
ALTERED = -1
"""The record number for a value that was never encoded for its key."""
MISSING = -2
"""The record number of a dead letter which says that its record has left the log."""


class Outcome(Enum):
    """The final outcome of a request, as seen by the client."""

    ACKNOWLEDGED = "acknowledged"
    """The request took effect permanently."""
    REFUSED = "refused"
    """The request did not take effect and never will."""
    UNKNOWN = "unknown"
    """The request may have taken effect, or still may."""


class Sent(NamedTuple):
    """A record is about to be handed to the producer of `client`.

    A copy (consume, transform, produce) names its original in `copy_of`.
    """

    client: str
    at: float
    record: int
    topic: str
    partition: int
    key: int
    transaction: int | None = None
    copy_of: int | None = None


class Settled(NamedTuple):
    """A record's delivery report, with `offset` if known.

    An acknowledged transactional record is stored, but still depends on the transaction's outcome.
    """

    client: str
    at: float
    record: int
    outcome: Outcome
    offset: int | None = None


class Stored(NamedTuple):
    """An acknowledged batch of one partition; equals one `Settled` per record from `base_offset` on."""

    client: str
    at: float
    records: tuple[int, ...]
    base_offset: int | None


class Assigned(NamedTuple):
    """A consumer's new partitions (topic, index), assigned manually or by a rebalance.

    A client's assignments are numbered, and a seek starts a new assignment. Within an assignment, positions
    only advance.
    """

    client: str
    at: float
    assignment: int
    partitions: tuple[tuple[str, int], ...]


class Read(NamedTuple):
    """A record as a consumer got it; `record` is `record_of(value, key)`."""

    topic: str
    partition: int
    offset: int
    record: int


class Polled(NamedTuple):
    """The records of one poll, in order. `committed_only` means isolation.level=read_committed.

    `transaction` is the transaction that processes these records and commits their offsets.
    """

    client: str
    at: float
    assignment: int
    records: tuple[Read, ...]
    committed_only: bool = False
    transaction: int | None = None


class Ending(NamedTuple):
    """A commit or abort is about to be requested. Optional, but enables more checks."""

    client: str
    at: float
    transaction: int
    commit: bool


class Ended(NamedTuple):
    """The outcome of a commit or abort, as seen by the producer.

    A commit is REFUSED if it can never take effect, for example because the producer was already fenced. An
    unanswered commit may be recorded again once its outcome is known.
    """

    client: str
    at: float
    transaction: int
    commit: bool
    outcome: Outcome


class Committed(NamedTuple):
    """An offset commit attempt. In a transaction, it takes effect only if the transaction commits.

    `began` is the request time. Without `began`, the commit counts as instantaneous at `at`.
    """

    client: str
    at: float
    group: str
    topic: str
    partition: int
    offset: int
    outcome: Outcome
    transaction: int | None = None
    began: float | None = None


class OffsetFetched(NamedTuple):
    """A group's committed offset as returned by the coordinator, or None. `began` is the request time.

    A history with this event must record every commit, as UNKNOWN if the client died before the response.
    """

    client: str
    at: float
    group: str
    topic: str
    partition: int
    offset: int | None
    began: float


class ReadBack(NamedTuple):
    """A final consumer has read a partition from its start to `end`.

    `end` is the last offset + 1 after all writes and faults. The reads are recorded as `Polled`, all in one
    assignment. With `committed_only`, records that were not returned are not committed.
    """

    client: str
    at: float
    topic: str
    partition: int
    end: int
    committed_only: bool = False


class Trimmed(NamedTuple):
    """Retention or DeleteRecords may have removed a partition's records below `start`."""

    client: str
    at: float
    topic: str
    partition: int
    start: int


class Compacted(NamedTuple):
    """Compaction may remove a topic's records that are aborted, or have a newer record with the same key."""

    client: str
    at: float
    topic: str


class Verdict(Enum):
    """The type of an acknowledgement in a share group."""

    ACCEPT = "accept"
    RELEASE = "release"
    REJECT = "reject"
    RENEW = "renew"
    GIVE_BACK = "give back"


class QueueDeclared(NamedTuple):
    """The settings of a share group that consumes `topic`, before any other event of the group.

    The group copies its failed records to a dead letter topic. `lock` is seconds, and `attempts` is the
    delivery limit. Without `from_first`, the group starts at an offset that its first leader chooses.
    """

    client: str
    at: float
    group: str
    topic: str
    lock: float
    attempts: int
    committed_only: bool
    from_first: bool


class Acquired(NamedTuple):
    """The records that `broker` has locked for a ShareFetch, and their delivery counts.

    `began` is the request time. A client numbers its share sessions; a session has one connection.
    """

    client: str
    at: float
    group: str
    session: int
    broker: int
    records: tuple[Read, ...]
    counts: tuple[int, ...]
    began: float


class Acknowledging(NamedTuple):
    """A member is about to send acknowledgements."""

    client: str
    at: float
    group: str
    session: int
    partition: int
    offsets: tuple[int, ...]
    verdict: Verdict


class Answered(NamedTuple):
    """The response to the session's oldest open `Acknowledging` of these offsets. None is like UNKNOWN."""

    client: str
    at: float
    group: str
    session: int
    partition: int
    offsets: tuple[int, ...]
    outcome: Outcome


class SessionIntact(NamedTuple):
    """A share session was still open at `began`, and its partitions have kept their leader epochs."""

    client: str
    at: float
    group: str
    session: int
    began: float


class TaskBegan(NamedTuple):
    """A worker began a task that must run only once, because the history has only graceful changes."""

    client: str
    at: float
    group: str
    partition: int
    offset: int


class StartFetched(NamedTuple):
    """A share group's start offset as returned by the coordinator, or -1. The offset may be outdated."""

    client: str
    at: float
    group: str
    partition: int
    offset: int


class LettersRead(NamedTuple):
    """Dead letters, each with the place that its headers name, and their delivery counts."""

    client: str
    at: float
    group: str
    records: tuple[Read, ...]
    counts: tuple[int, ...]


class QueueDrained(NamedTuple):
    """The start offsets have passed all records, and all dead letters were read afterwards."""

    client: str
    at: float
    group: str


QueueEvent = (
    QueueDeclared
    | Acquired
    | Acknowledging
    | Answered
    | SessionIntact
    | TaskBegan
    | StartFetched
    | LettersRead
    | QueueDrained
)

Event = (
    Sent
    | Settled
    | Stored
    | Assigned
    | Polled
    | Ending
    | Ended
    | Committed
    | OffsetFetched
    | ReadBack
    | Trimmed
    | Compacted
    | QueueEvent
)


class Name(NamedTuple):
    """The record and client that a value identifies."""

    record: int
    client: bytes


def encode_value(record: int, client: str, key: bytes = b"", payload: bytes = b"") -> bytes:
    """The value of a record on the wire: `<number>:<client>:<payload>:<checksum>`.

    The checksum covers key, number, client and payload. The payload is any bytes, a pad or a real text; `key`
    is the record's key on the wire. `client` has no colon in it.
    """
    body = b"%d:%s:%s" % (record, client.encode(), payload)
    return b"%s:%08x" % (body, crc32(body, crc32(key)))


def record_of(value: bytes | None, key: bytes = b"") -> int:
    """The record number in a value, or `ALTERED` if the value is corrupt."""
    if value is None:
        return ALTERED
    body = value[:-CHECKSUM_SIZE]
    if value[-CHECKSUM_SIZE:] != b":%08x" % crc32(body, crc32(key)):
        return ALTERED
    number = body.partition(b":")[0]
    return int(number) if number.isdigit() else ALTERED


def parse_value(value: bytes | None, key: bytes = b"") -> Name | None:
    """The record and client that a value identifies; None if the value is corrupt."""
    record = record_of(value, key)
    return None if value is None or record == ALTERED else Name(record, value.split(b":", 2)[1])
