"""Carries dead letters into the log of their partition's leader, with acks=all.

A call is [topic id, partition, batch]. The sender has checked the rights. The leader sets the batch's time by
its own clock, so no other broker's clock can get dead letters refused, or deleted early.

Waiting dead letters hold back retention, so a full disk takes them from its reserve, as it takes markers.
"""

from typing import Any, Final

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import stamp_create_time
from kraft.server.broker.record_work import RecordWork
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.transactions.markers import AwaitedCommit
from kraft.server.stepping.log_waits import until_ready
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from logstore.config import LogConfig
from logstore.disk.storage import StorageError, StorageFullError
from logstore.log import Busy, LogAppendInfo, Origin, QueuedAppend
from logstore.preparation import LongPreparation
from metadata.image import INTERNAL_TOPICS, TopicImage
from replication.full_replicas import why_no_room
from replication.leader import LeaderRole
from replication.partition import LocalReplica

WRITE_DEAD_LETTERS: Final = "shares.write_dead_letters"
COMMIT_TIMEOUT: Final = 10.0
"""Seconds to wait for all in-sync replicas. The dead letters are then sent again."""
RESERVE_PARTS: Final = 8
"""Dead letters take at most one of this many parts of the reserve. The internal topics need the rest."""
NO_ROOM: Final = ErrorCode.THROTTLING_QUOTA_EXCEEDED
"""The error of dead letters that a full disk cannot take from its reserve either."""
_ACKS_ALL: Final = -1


async def send_dead_letters(context: ShareContext, topic: TopicImage, index: int, batch: bytes) -> None:
    """Return when the batch is committed. Raises KafkaError."""
    leader = topic.partitions[index].leader
    if leader == context.node_id:
        await _write(context, topic.topic_id.bytes, index, batch)
        return
    peer = context.peer(leader)
    if peer is None:
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, f"{topic.name}-{index} has no leader")
    try:
        await peer.call(WRITE_DEAD_LETTERS, [topic.topic_id.bytes, index, batch], timeout=2 * COMMIT_TIMEOUT)
    except PeerError as error:
        raise KafkaError(ErrorCode.NETWORK_EXCEPTION, f"broker {leader} does not answer") from error


async def receive_dead_letters(context: ShareContext, value: Any) -> CallResult:
    """Answer WRITE_DEAD_LETTERS."""
    topic_id, index, batch = value
    await _write(context, topic_id, index, batch)
    return CallResult(None)


async def _write(context: ShareContext, topic_id: bytes, index: int, sent: bytes) -> None:
    replica = context.replicas.find(topic_id, index)
    if replica.topic in INTERNAL_TOPICS:
        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION)
    batch = bytearray(sent)
    stamp_create_time(batch, context.clock.wall_ms())
    appended = await _append(context, replica, memoryview(batch), Origin.CLIENT)
    prepared: Buffer | None = None
    prepared_for: LogConfig | None = None
    while not isinstance(appended, LogAppendInfo):
        if isinstance(appended, Busy):
            await until_ready(appended, replica)
        else:
            prepared = await RecordWork(context.turns).prepare(appended, is_trusted=False)
            prepared_for = appended.config
        replica = context.replicas.find(topic_id, index)
        if prepared is not None and replica.log.config == prepared_for:
            appended = await _append(context, replica, memoryview(prepared), Origin.PREPARED)
        else:
            appended = await _append(context, replica, memoryview(batch), Origin.CLIENT)
    traffic = context.traffic[topic_id]
    traffic.records_in += appended.last_offset - appended.first_offset + 1
    traffic.bytes_in += len(batch)
    commit = AwaitedCommit()
    deadline = context.clock.monotonic() + COMMIT_TIMEOUT
    if not replica.await_commit(appended.last_offset + 1, deadline, commit) and (code := await commit.code):
        raise KafkaError(code)


async def _append(
    context: ShareContext, replica: LocalReplica, batch: memoryview, origin: Origin
) -> LogAppendInfo | LongPreparation | Busy:
    leader = replica.check_append(_ACKS_ALL)
    if shortage := why_no_room(leader, replica.settings.min_insync_replicas):
        _check_reserve(context, replica, len(batch), shortage)
    now = context.clock.monotonic()
    now_ms = context.clock.wall_ms()
    try:
        appended = replica.append(batch, _ACKS_ALL, now, now_ms, origin, is_urgent=bool(shortage))
        if isinstance(appended, QueuedAppend):
            await until_ready(appended.busy, replica)
            if not replica.has_led_since(leader):
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            appended = appended.result()
    except StorageFullError as error:
        raise KafkaError(NO_ROOM if shortage else ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error
    except StorageError as error:
        context.on_failure(error)
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error
    if shortage and isinstance(appended, LogAppendInfo):
        leader.reserve_taken += len(batch)
    return appended


def _check_reserve(context: ShareContext, replica: LocalReplica, size: int, shortage: str) -> None:
    taken = sum(
        local_replica.role.reserve_taken
        for local_replica in context.replicas
        if isinstance(local_replica.role, LeaderRole)
    )
    volume = context.log_directories.reserve.volume_of(replica.log.directory)
    if volume.is_exhausted or taken + size > volume.reserve // RESERVE_PARTS:
        raise KafkaError(
            NO_ROOM, f"{shortage}, and its reserve has no room for more dead letters; free space there"
        )
