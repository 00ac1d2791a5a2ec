"""`Client`: the interface that the steps use, implemented once per Python library.

A method that is not overridden makes its steps unsupported. Broker errors surface as the library's
exceptions; `Client.code` extracts the Kafka error code.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from interop.shared.propagation import wait_for_topic
from interop.shared.reporting import Unsupported


@dataclass(frozen=True, slots=True)
class Where:
    """The cluster, and the names that this run may use there."""

    bootstrap: str
    prefix: str
    replication_factor: int

    def name(self, of: str) -> str:
        """A unique name for a topic, group or transactional id."""
        return f"{self.prefix}-{of}"


class Row(NamedTuple):
    """One record; the timestamp is in ms."""

    key: bytes | None
    value: bytes | None
    timestamp: int
    headers: list[tuple[str, bytes]]


def every_kind_of_row() -> list[Row]:
    """Records of every kind that the libraries can send, with timestamps of the last hour."""
    keys = [None, b"", b"key", "schlüssel".encode()]
    values = [b"value", None, b"", b"long" * 5000]
    headers = [[], [("a", b"1")], [("a", b"1"), ("a", b""), ("ü", b"\x00\xff")]]
    first = (int(time.time()) - 3600) * 1000
    combined = [(keys[index % 4], values[index // 4 % 4], headers[index % 3]) for index in range(48)]
    # The Python clients refuse a record with neither key nor value.
    return [
        Row(key, b"" if key is value is None else value, first + 1000 * index, row_headers)
        for index, (key, value, row_headers) in enumerate(combined)
    ]


class Placed(NamedTuple):
    """A record with its partition and offset."""

    partition: int
    offset: int
    row: Row


@dataclass(frozen=True, slots=True)
class MemberSettings:
    """Group settings. Defaults: classic protocol, `range` assignor, 6 s session timeout."""

    group: str
    topic: str
    instance: str | None = None
    cooperative: bool = False
    next_gen: bool = False


class Member:
    """A group member that starts at the earliest offset and commits manually.

    `values` holds the numbers read so far, `rebalances` counts assignments, and `revoked` holds the revoked
    partitions.
    """

    def __init__(self) -> None:
        self.values: list[int] = []
        self.rebalances = 0
        self.revoked: set[int] = set()

    @property
    def partitions(self) -> set[int]:
        """The currently assigned partitions."""
        raise Unsupported("no consumer groups")

    def poll(self) -> None:
        """Poll for about 50 ms and collect any records."""
        raise Unsupported("no consumer groups")

    def commit(self, offset: int) -> None:
        """Commit an offset for partition 0."""
        raise Unsupported("no commits")

    def committed(self) -> int:
        """The committed offset of partition 0."""
        raise Unsupported("no committed offsets")

    def close(self) -> None:
        """Leave the group."""
        raise Unsupported("no consumer groups")


class TransactionalProducer:
    """An initialised transactional producer that sends to partition 0."""

    def begin(self) -> None:
        """Start a transaction."""
        raise Unsupported("no transactions")

    def send(self, topic: str, numbers: Sequence[int]) -> None:
        """Send, and wait for the acknowledgements."""
        raise Unsupported("no transactions")

    def send_offset(self, reader: Member, membership: MemberSettings, offset: int) -> None:
        """Add the group's offset for partition 0 to the transaction."""
        raise Unsupported("no offsets in transactions")

    def commit(self) -> None:
        """Commit the transaction."""
        raise Unsupported("no transactions")

    def abort(self) -> None:
        """Abort the transaction."""
        raise Unsupported("no transactions")

    def close(self) -> None:
        """Release the producer's resources."""


class SeenGroup(NamedTuple):
    """A group as an admin client sees it. State in lower case; partitions by member."""

    state: str
    assignor: str
    partitions: list[set[int]]


NO_CALL = "the library has no such call"


class Client:
    """One client library connected to one cluster."""

    package: str
    """The module to run as a script."""
    codecs: Sequence[str] = ()
    rows: Sequence[Row] = every_kind_of_row()
    """Records for the produce steps: the shared set, unless the library cannot send them all."""

    def __init__(self, at: Where) -> None:
        self.at = at

    def library(self) -> tuple[str, str]:
        """Name and version."""
        raise NotImplementedError

    def code(self, error: BaseException) -> int | None:
        """Kafka's error code of an exception; None if it has none."""
        raise NotImplementedError

    def close(self) -> None:
        """Release the client's resources."""

    def own_steps(self) -> Mapping[str, Callable[[], str | None]]:
        """Steps that this client overrides."""
        return {}

    def ready_topic(self, name: str, partitions: int) -> None:
        """Make a topic for the other steps."""
        self.create_topic(name, partitions, self.at.replication_factor, {})
        wait_for_topic(self.at.bootstrap, name)

    # Records

    def send(
        self,
        topic: str,
        rows: Sequence[Row],
        partitions: int = 1,
        codec: str | None = None,
        idempotent: bool = False,
    ) -> list[tuple[int, int]]:
        """Send round-robin with `acks=all`; return each record's partition and offset."""
        raise Unsupported(NO_CALL)

    def read(
        self, topic: str, positions: Mapping[int, int], count: int, committed: bool = False
    ) -> list[Placed]:
        """Read `count` records from these offsets without a group, and one more if it comes in 0.2 s."""
        raise Unsupported(NO_CALL)

    def offset_for_time(self, topic: str, timestamp: int) -> int:
        """The first offset of partition 0 at or after the timestamp."""
        raise Unsupported(NO_CALL)

    def offsets(self, topic: str) -> tuple[int, int]:
        """The earliest and latest offsets of partition 0."""
        raise Unsupported(NO_CALL)

    def stable_offset(self, topic: str) -> int | None:
        """The last stable offset of partition 0; None if the library cannot query it."""
        return None

    # Groups and transactions

    def join(self, membership: MemberSettings) -> Member:
        """Create a member, which may need several polls to get partitions."""
        raise Unsupported("no consumer groups")

    def transactional(self, transactional_id: str) -> TransactionalProducer:
        """Create an initialised transactional producer."""
        raise Unsupported("no transactions")

    # Administration

    def topics(self) -> Mapping[str, Sequence[int]]:
        """All topics, each with its partitions' leaders; -1 for none."""
        raise Unsupported(NO_CALL)

    def create_topic(self, name: str, partitions: int, replicas: int, config: Mapping[str, str]) -> None:
        """Create one topic."""
        raise Unsupported(NO_CALL)

    def delete_topic(self, name: str) -> None:
        """Delete one topic."""
        raise Unsupported(NO_CALL)

    def describe_topic(self, name: str) -> Sequence[int]:
        """The replica count of each partition."""
        raise Unsupported(NO_CALL)

    def create_partitions(self, name: str, total: int) -> None:
        """Grow a topic to the given total of partitions."""
        raise Unsupported(NO_CALL)

    def brokers(self) -> tuple[set[int], int]:
        """All broker ids, and the controller id that clients see."""
        raise Unsupported(NO_CALL)

    def config(self, topic: str) -> Mapping[str, tuple[str | None, bool]]:
        """A topic's config values, and whether each value is the default."""
        raise Unsupported(NO_CALL)

    def set_config(self, topic: str, key: str, value: str) -> None:
        """Set a config incrementally."""
        raise Unsupported(NO_CALL)

    def reset_config(self, topic: str, key: str) -> None:
        """Reset a config to its default."""
        raise Unsupported(NO_CALL)

    def delete_records(self, topic: str, offset: int) -> int:
        """Delete partition 0's records up to the offset; return the low watermark."""
        raise Unsupported(NO_CALL)

    def groups(self) -> Mapping[str, str | None]:
        """All groups with their states in lower case; None for a state that the library does not report."""
        raise Unsupported(NO_CALL)

    def group(self, name: str) -> SeenGroup:
        """Describe one group."""
        raise Unsupported(NO_CALL)

    def delete_group(self, name: str) -> None:
        """Delete one group."""
        raise Unsupported(NO_CALL)

    def transactions(self) -> Mapping[str, str]:
        """All transactional ids and their states."""
        raise Unsupported(NO_CALL)

    def transaction(self, transactional_id: str) -> str:
        """The state of one transaction."""
        raise Unsupported(NO_CALL)

    def elect_leader(self, topic: str) -> None:
        """Elect the preferred leader of partition 0."""
        raise Unsupported(NO_CALL)

    def reassignments(self) -> int:
        """Number of partitions being reassigned."""
        raise Unsupported(NO_CALL)

    def acls(self) -> int:
        """Number of ACLs."""
        raise Unsupported(NO_CALL)

    def quotas(self) -> int:
        """Number of entities with quotas."""
        raise Unsupported(NO_CALL)

    def scram(self, user: str) -> None:
        """Describe a user's credentials."""
        raise Unsupported(NO_CALL)
