"""Answers the calls of `kafkawire.private.disks` on disk space and stray logs."""

import asyncio
import contextlib
from collections.abc import Iterable
from functools import partial
from itertools import chain, islice

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import Nothing
from kafkawire.private.disks import (
    MAX_LISTED_DAMAGE,
    MAX_LISTED_STRAYS,
    MAX_LISTED_WAITING,
    DamagedLog,
    DirectorySpace,
    DiskSpace,
    RemoveStrays,
    Stray,
    Strays,
    TruncatedLog,
    WaitingPartition,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.stray_census import StrayLog
from kraft.server.broker.handlers.topics.describe_log_dirs import absolute_path
from kraft.server.config.taken_over import KAFKA_FILES
from kraft.server.stepping.disk_threads import in_disk_thread
from logstore.disk.storage import Storage, StorageError
from metadata.controller.partitions.former_isr import Brokers, awaited_copies
from metadata.topic_index import Trait
from replication.damaged_replicas import followers_without

_PARTITIONS_PER_STEP = 1000


async def describe_space(context: BrokerContext, _: Nothing) -> DiskSpace:
    """Answer DESCRIBE_SPACE."""
    directories = []
    damaged = await _damaged_logs(context)
    for path, strays in (await context.log_directories.stray_logs()).items():
        volume = context.log_directories.reserve.volumes[path]
        size = sum(stray.size for stray in strays)
        logs = tuple(log for directory, log in damaged if directory == path)
        truncated = tuple(
            TruncatedLog(
                absolute_path(stray.directory), stray.topic, stray.partition, stray.size, stray.is_ordered
            )
            for stray in strays
            if stray.is_truncated_copy
        )
        kafka_size = await in_disk_thread(partial(_kafka_size, context.log_directories.storage, path))
        directories.append(
            DirectorySpace(
                path=absolute_path(path),
                reserve=volume.reserve,
                is_full=volume.is_full,
                strays=len(strays),
                stray_size=size,
                damaged=logs,
                cuts=truncated,
                kafka_size=kafka_size,
            )
        )
    return DiskSpace(tuple(directories), await _waiting_partitions(context))


async def _waiting_partitions(context: BrokerContext) -> tuple[WaitingPartition, ...]:
    image = context.metadata.image
    brokers = Brokers(image.brokers, image.is_active, image.leader_epoch_floor)
    waiting = []
    for done, (topic, number, partition) in enumerate(image.topics.partitions_of(Trait.LEADERLESS), 1):
        if context.node_id in awaited_copies(partition, brokers):
            waiting.append(WaitingPartition(topic.name, number, context.node_id))
        if len(waiting) == MAX_LISTED_WAITING:
            break
        if done % _PARTITIONS_PER_STEP == 0:
            await asyncio.sleep(0)
    return tuple(waiting)


class _KafkaFiles(msgspec.Struct):
    size: int


def _kafka_size(storage: Storage, path: str) -> int | None:
    with contextlib.suppress(StorageError, msgspec.DecodeError):
        if (text := storage.read_text(f"{path}/{KAFKA_FILES}")) is not None:
            return msgspec.json.decode(text, type=_KafkaFiles).size
    return None


async def _damaged_logs(context: BrokerContext) -> list[tuple[str | None, DamagedLog]]:
    """The damaged replicas, each with its log directory."""
    states = context.log_directories.states
    found = []
    for replica in islice(
        (replica for replica in context.replicas if replica.log.integrity.damaged), MAX_LISTED_DAMAGE
    ):
        log = replica.log
        if ranges := log.integrity.ranges:
            lacking = followers_without(replica.role, ranges[0].start)
            damaged = DamagedLog(replica.topic, replica.index, ranges[0].start, ranges[-1].end, lacking)
            found.append((states.path_of(log.directory), damaged))
        await asyncio.sleep(0)
    return found


async def list_strays(context: BrokerContext, _: Nothing) -> Strays:
    """Answer LIST_STRAYS."""
    strays = sorted(await _all_strays(context), key=lambda stray: (-stray.size, stray.directory))
    listed = tuple(_described(context, stray) for stray in strays[:MAX_LISTED_STRAYS])
    return Strays(listed, len(strays) - len(listed))


async def remove_strays(context: BrokerContext, wanted: RemoveStrays) -> Strays:
    """Answer REMOVE_STRAYS. The space is free when the reply leaves. Raises KafkaError."""
    directories = context.log_directories
    paths = frozenset(wanted.paths)
    removed = []
    for stray in await _all_strays(context):
        described = _described(context, stray)
        if described.path not in paths or described.reason == "needed":
            continue
        try:
            if await directories.remove_stray(stray):
                removed.append(described)
        except StorageError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"a stray log cannot be removed: {error}") from error
    return Strays(tuple(removed))


async def _all_strays(context: BrokerContext) -> Iterable[StrayLog]:
    return chain.from_iterable((await context.log_directories.stray_logs()).values())


def _described(context: BrokerContext, stray: StrayLog) -> Stray:
    return Stray(
        absolute_path(stray.directory),
        stray.topic,
        stray.partition,
        stray.size,
        stray.reason(context.replicas.topics, context.node_id),
    )
