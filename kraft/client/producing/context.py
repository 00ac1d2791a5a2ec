"""The settings and callbacks that the lanes and the dispatcher of one producer share."""

from collections.abc import Awaitable, Callable

import msgspec

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient
from kraft.client.producing.batches import PendingBatch, Producer


class Acknowledged(msgspec.Struct, frozen=True):
    """A stored batch: its records have the offsets `base_offset` … `base_offset + count - 1`.

    `base_offset` is -1 if the leader recognised a duplicate but has forgotten its offset.
    """

    topic: str
    partition: int
    base_offset: int
    count: int


class ProducerOptions(msgspec.Struct, frozen=True):
    """Producer settings. Sizes are bytes, times are seconds.

    After `stall_check` without a response, the producer checks whether the partition has a new leader. A
    paused broker keeps its connections open. New partitions are noticed after `metadata_max_age`. A request
    takes the batches of further partitions up to `request_size`.
    """

    batch_size: int = 256 * 1024
    linger: float = 0.005
    buffer_size: int = 32 * 1024 * 1024
    compression: Compression = Compression.NONE
    delivery_timeout: float = 120.0
    stall_check: float = 1.0
    metadata_max_age: float = 300.0
    request_size: int = 1_000_000


def ignore(_: object) -> None:
    """A callback that does nothing."""


class LaneContext(msgspec.Struct, frozen=True):
    """Settings and callbacks that all lanes of a producer share.

    - `identity` returns the producer id and epoch. Sequence numbers restart when either changes.
    - `known_identity` returns them if that needs no wait, and else None.
    - `released` is called for every batch that leaves a lane, stored or not.
    - `failed` is called with the error that failed the batches of a lane.
    - With a `transactional_id`, batches are transactional. `newest` is the highest Produce version to use.
    - An `isolating` lane serves independent senders: see `Outbox.isolate_failures`.
    - `check_send` is called right before each request, and may fail the lane with a KafkaError.
    """

    cluster: ClusterClient
    options: ProducerOptions
    identity: Callable[[], Awaitable[Producer]]
    acknowledged: Callable[[Acknowledged], None]
    released: Callable[[PendingBatch], None]
    failed: Callable[[KafkaError], None]
    transactional_id: str | None = None
    newest: int | None = None
    isolating: bool = False
    check_send: Callable[[], None] | None = None
    known_identity: Callable[[], Producer | None] = lambda: None
