"""Describes the brokers' log directories."""

from collections.abc import Collection, Sequence

import msgspec

from kafkawire.private.disks import DESCRIBE_SPACE, DamagedLog, DirectorySpace, TruncatedLog, WaitingPartition
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsResponse
from kraft.admin.operations.errors import FailureKind, OperationError, refusal
from kraft.admin.operations.requests import ask_knowing_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topics
from kraft.admin.operations.topics.sizes import ask_log_dirs


class StoredReplica(msgspec.Struct, frozen=True):
    """A replica's bytes. A future replica is being copied from another directory of the same broker."""

    topic: str
    partition: int
    size: int
    is_future: bool


class BrokerDirectory(msgspec.Struct, frozen=True):
    """A log directory with its replicas, the largest first. `error` is set if the directory has failed.

    `size` is the bytes of those replicas. `total` and `free` are the bytes of the whole disk, if known. A
    directory that `is_full` takes no records, because less than its `reserve` is free. `strays` counts the
    logs that belong to no replica. `damaged` has the replicas with unreadable records. `cuts` are the stray
    logs with committed records that a truncation has removed. `kafka_size` is the bytes that a takeover keeps
    as the way back. Apache Kafka tells of none of these.
    """

    broker: int
    path: str
    size: int
    total: int | None
    free: int | None
    error: str | None = None
    replicas: tuple[StoredReplica, ...] = ()
    reserve: int | None = None
    is_full: bool = False
    strays: int = 0
    stray_size: int = 0
    is_cordoned: bool = False
    damaged: tuple[DamagedLog, ...] = ()
    cuts: tuple[TruncatedLog, ...] = ()
    kafka_size: int | None = None

    @property
    def used_share(self) -> float | None:
        """The disk's use, from 0 to 1."""
        return 1 - self.free / self.total if self.total and self.free is not None else None


class DirectoryList(msgspec.Struct, frozen=True):
    """Directories by broker, and the reasons for missing brokers.

    `waiting` has the partitions that are offline until a directory returns which a broker no longer has.
    """

    directories: tuple[BrokerDirectory, ...] = ()
    gaps: tuple[str, ...] = ()
    waiting: tuple[WaitingPartition, ...] = ()


async def list_log_dirs(
    target: Target, brokers: Collection[int] = (), topics: Sequence[str] = (), *, replicas: bool = True
) -> DirectoryList:
    """The directories of `brokers` with the replicas of `topics`; by default all brokers and topics."""
    asked = await ask_log_dirs(target, (await require_topics(target, topics) or None) if replicas else ())
    for broker in brokers or (() if asked.responses else asked.failures):
        if broker not in asked.responses:
            raise asked.failures.get(broker) or OperationError(
                FailureKind.NOT_FOUND, f"broker {broker} is down or unknown", "See `kraft brokers list`."
            )
    chosen = sorted(set(brokers or asked.responses))
    told = await ask_knowing_brokers(target, chosen, DESCRIBE_SPACE)  # reserves, damage and stray logs
    spaces = {
        (broker, directory.path): directory
        for broker, reply in told.responses.items()
        for directory in reply.directories
    }
    directories = tuple(
        _with_space(_directory(broker, result), spaces.get((broker, result.log_dir)))
        for broker in chosen
        for result in asked.responses[broker].results
    )
    waiting = tuple(partition for reply in told.responses.values() for partition in reply.waiting)
    return DirectoryList(directories, told.gaps if brokers else asked.gaps + told.gaps, waiting)


def _with_space(directory: BrokerDirectory, space: DirectorySpace | None) -> BrokerDirectory:
    if space is None:
        return directory
    return msgspec.structs.replace(
        directory,
        reserve=space.reserve,
        is_full=space.is_full,
        strays=space.strays,
        stray_size=space.stray_size,
        damaged=space.damaged,
        cuts=space.cuts,
        kafka_size=space.kafka_size,
    )


def _directory(broker: int, result: DescribeLogDirsResponse.DescribeLogDirsResult) -> BrokerDirectory:
    replicas = [
        StoredReplica(
            topic.name, partition.partition_index, partition.partition_size, partition.is_future_key
        )
        for topic in result.topics
        for partition in topic.partitions
    ]
    return BrokerDirectory(
        broker=broker,
        path=result.log_dir,
        size=sum(replica.size for replica in replicas),
        total=result.total_bytes if result.total_bytes >= 0 else None,
        free=result.usable_bytes if result.usable_bytes >= 0 else None,
        error=refusal(result.error_code, "offline").reason if result.error_code else None,
        replicas=tuple(
            sorted(replicas, key=lambda replica: (-replica.size, replica.topic, replica.partition))
        ),
        is_cordoned=result.is_cordoned,
    )
