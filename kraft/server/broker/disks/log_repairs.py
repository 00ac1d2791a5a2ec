"""Fetches what the repair of a log wants from the other replicas, and decides the end of a torn log.

`logstore.recovery.repair` judges each batch, and `replica_copies` is the other end of the calls.
"""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from kafkawire.aliases import Buffer, TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import read_header
from kafkawire.steps import Done, advance
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.disks.set_aside_copies import SetAsideCopies, SetAsideSearch
from kraft.server.broker.disks.truncated_records import MAX_BYTES_PER_COPY
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.replication.replica_copies import COPY, CopyReply, CopyRequest
from kraft.server.stepping.log_waits import until_ready
from kraft.server.stepping.spread import spread
from kraft.server.transport.client.client import Peer
from kraft.server.transport.errors import PeerError
from logstore.log import Log
from logstore.recovery.repair import NOTHING, RepairAborted, RepairSteps, Wanted
from logstore.segments.damage import Damage
from logstore.steps import LogStep
from replication.partition import LocalReplica
from replication.replicas import Replicas

CHUNK: Final = 512 * 1024
_COPY_TIMEOUT: Final = 10.0
_LACKS_BATCH: Final = (ErrorCode.POSITION_OUT_OF_RANGE, ErrorCode.CORRUPT_MESSAGE)
_DAMAGED: Final = (ErrorCode.CORRUPT_MESSAGE, ErrorCode.OFFSET_NOT_AVAILABLE)


class _Copy(NamedTuple):
    reply: CopyReply
    records: Buffer


class _Piece(NamedTuple):
    """Bytes of a log, which complete its offsets below `end`."""

    data: Buffer
    end: int


class LogRepairs:
    """Makes one attempt at a log's repair at a time."""

    def __init__(
        self,
        replicas: Replicas,
        metadata: MetadataCache,
        peer_of: Callable[[int], Peer | None],
        clock: Clock,
        set_aside: SetAsideCopies,
    ) -> None:
        self._set_aside = set_aside
        self._replicas = replicas
        self._metadata = metadata
        self._peer_of = peer_of
        self._clock = clock
        self._events = Events("log")
        self._has_open_question = False
        """Whether a source of the present attempt has failed without telling what it has."""
        self.refused: dict[TopicIdPartition, list[Damage]] = {}
        """The damage for which every other replica has answered the last attempt, and none had a copy."""
        self.searched: dict[TopicIdPartition, list[Damage]] = {}
        """The damage for which the last attempt has looked at the stray logs of the reachable replicas."""

    def sources(self, partition: LocalReplica) -> dict[int, Peer]:
        """The reachable other replicas: the leader, then in-sync replicas, then the rest."""
        image = self._metadata.image.topics.partition(partition.topic, partition.index)
        if image is None:
            return {}
        order = sorted(
            image.replicas, key=lambda broker_id: (broker_id != image.leader, broker_id not in image.isr)
        )
        peers = ((broker_id, self._peer_of(broker_id)) for broker_id in order)
        return {broker_id: peer for broker_id, peer in peers if peer is not None and not peer.is_down}

    async def repair(self, partition: LocalReplica, given_up: range = NOTHING) -> bool:
        """Repair what can be repaired, and return whether anything was.

        Raises RepairAborted, KafkaError, StorageError, FileNotFoundError.
        """
        log = partition.log
        was_barred = partition.log.is_barred
        has_progressed = False
        image = self._metadata.image.topics.partition(partition.topic, partition.index)
        wanted = log.integrity.ranges
        self._has_open_question = image is None or len(self.sources(partition)) < len(image.replicas) - 1
        for base_offset in log.integrity.damaged:
            steps = log.repair_segment(base_offset, CHUNK, given_up)
            has_progressed |= await self._run(partition, steps, self.sources(partition), base_offset)
        self.searched[partition.key] = wanted
        if log.view.is_compacted:
            for source, peer in self.sources(partition).items():
                if log.integrity.ranges and not has_progressed:
                    steps = log.replace_compacted(CHUNK)
                    first = min(log.integrity.damaged)
                    has_progressed = await self._run(partition, steps, {source: peer}, first)
        self.refused[partition.key] = [] if has_progressed or self._has_open_question else wanted
        if not has_progressed:
            has_progressed = await self._end_torn_log(partition)
        await spread(log.lift_bar(), self._clock, check=partial(self._check_exists, partition))
        self._replicas.resume_unbarred(partition)
        return has_progressed or (was_barred and not log.is_barred)

    async def keep_before_discard(self, partition: LocalReplica, offsets: range) -> None:
        """Set aside this log's bytes of the offsets, and the batches that other replicas have there.

        A follower's batches may not fit into this log, and the follower loses them after the discard.
        Raises StorageError.
        """
        await self._set_aside.keep(partition, offsets, _damaged_bytes(partition.log, offsets))
        for peer in self.sources(partition).values():
            offset = offsets.start
            while pieces := await _pieces_from(partition, peer, offset, offsets.stop):
                await self._set_aside.keep(partition, range(offset, pieces[-1].end), iter(pieces))
                offset = pieces[-1].end

    def _check_exists(self, partition: LocalReplica) -> None:
        if self._replicas.by_key(partition.key) is not partition:
            raise RepairAborted("the replica has left")

    async def _run(
        self, partition: LocalReplica, steps: RepairSteps[bool], sources: dict[int, Peer], segment: int
    ) -> bool:
        """Take the steps of a repair, without a throttle: consumers may be waiting."""
        stop: list[Wanted | bool] = []

        def until_stop() -> Iterator[LogStep]:
            while not isinstance(step := advance(steps), Wanted | Done):
                yield step
            stop.append(step.result if isinstance(step, Done) else step)

        first_source: int | None = None
        refusals: dict[int, str] = {}
        strays = SetAsideSearch(partition, self._set_aside, sources)
        with contextlib.closing(steps):
            while True:
                self._check_exists(partition)
                await spread(until_stop(), self._clock, check=partial(self._check_exists, partition))
                if not isinstance(outcome := stop.pop(), Wanted):
                    break
                source = await self._answer(partition, outcome, sources, refusals)
                if source is None:
                    source = await strays.answer(outcome)
                    self._has_open_question |= strays.has_failed
                first_source = source if first_source is None else first_source
        for source, reason in refusals.items():
            self._events.info("log.copy_refused", **name_of(partition), source=source, reason=reason)
        if outcome:
            source = partition.local_id if first_source is None else first_source
            self._events.warning("log.repaired", **name_of(partition), segment=segment, source=source)
        return outcome

    async def _answer(
        self, partition: LocalReplica, wanted: Wanted, sources: dict[int, Peer], refusals: dict[int, str]
    ) -> int | None:
        """Ask the sources in turn, and return the one that has helped. `refusals` keeps each first reason.

        A source that fails for another reason than damage leaves `sources`, or each lost batch would ask it.
        """
        for source, peer in tuple(sources.items()):
            try:
                if wanted.proof is None or await _has_batch(partition, peer, *wanted.proof):
                    reply, records = await _copy(partition, peer, wanted.offset, wanted.up_to)
                    if not reply.is_deleted and wanted.offer(records):
                        return source
                reason = "it has no batch that fits"
            except (KafkaError, PeerError) as error:
                reason = str(error)
                code = error.code if isinstance(error, KafkaError) else None
                self._has_open_question |= code not in _LACKS_BATCH
                if code not in _DAMAGED:
                    del sources[source]
            refusals.setdefault(source, reason)
        return None

    async def _end_torn_log(self, partition: LocalReplica) -> bool:
        """Cut an elected, torn log at its first hole, if every other replica is known to lack that batch.

        A replica that does not answer may have lost the election to this log's claim, with committed records
        that only it has intact. So the log waits, unless the topic allows unclean elections.
        """
        log = partition.log
        image = self._replicas.barred_winners.get(partition)
        if image is None or (offset := log.torn_at) is None:
            return False
        sources = self.sources(partition)
        deleted_to = 0
        may_wait = not partition.settings.elects_uncleanly
        if may_wait and len(sources) < len(image.replicas) - 1:
            return False
        for peer in sources.values():
            try:
                reply, records = await _copy(partition, peer, offset, log.end_offset)
                if reply.is_deleted:
                    deleted_to = max(deleted_to, min(reply.next_offset, log.end_offset))
                elif not records or read_header(records).partition_leader_epoch == log.epoch_at(offset):
                    return False
            except (KafkaError, PeerError) as error:
                is_known_to_lack = isinstance(error, KafkaError) and error.code in _LACKS_BATCH
                if may_wait and not is_known_to_lack:
                    return False
        while self._replicas.barred_winners.get(partition) is image and log.torn_at == offset:
            if deleted_to:
                partition.delete_before(deleted_to)
            busy = log.busy() if deleted_to else partition.cut_at_hole(offset)
            if busy is not None:
                await until_ready(busy)
            if deleted_to or busy is None:
                log.integrity.refresh()
                return log.torn_at != offset
        return False


async def _copy(partition: LocalReplica, peer: Peer, offset: int, up_to: int) -> _Copy:
    result = await peer.call(COPY, list(CopyRequest(*partition.key, offset, up_to)), timeout=_COPY_TIMEOUT)
    return _Copy(CopyReply.from_wire(result.value), result.payload)


async def _pieces_from(partition: LocalReplica, peer: Peer, offset: int, up_to: int) -> list[_Piece]:
    """A replica's batches from `offset` on, up to its first refusal or the size of one copy."""
    pieces: list[_Piece] = []
    size = 0
    with contextlib.suppress(KafkaError, PeerError):
        while offset < up_to and size < MAX_BYTES_PER_COPY:
            reply, records = await _copy(partition, peer, offset, up_to)
            if reply.next_offset <= offset:
                break
            offset = reply.next_offset
            size += len(records)
            if records:
                pieces.append(_Piece(bytes(records), offset))
    return pieces


def _damaged_bytes(log: Log, offsets: range) -> Iterator[_Piece]:
    """The remains of the damaged batches in `offsets`, for any thread to read. Raises StorageError."""
    dropped = Damage(offsets.start, offsets.stop)
    readers = [
        (damage, log.view.segment_at(damage.start).file.reader())
        for damage in log.integrity.ranges
        if damage.overlaps(dropped)
    ]

    def pieces() -> Iterator[_Piece]:
        for damage, read_at in readers:
            for position in range(damage.position, damage.end_position, CHUNK):
                end = min(position + CHUNK, damage.end_position)
                data = read_at(position, end - position)
                if data:
                    yield _Piece(data, damage.end if end == damage.end_position else damage.start)

    return pieces()


async def _has_batch(partition: LocalReplica, peer: Peer, offset: int, epoch: int) -> bool:
    _, records = await _copy(partition, peer, offset, partition.log.end_offset)
    return bool(records) and read_header(records).partition_leader_epoch == epoch


def name_of(partition: LocalReplica) -> dict[str, Any]:
    """The fields of an event that name a partition."""
    return {"topic": partition.topic, "partition": partition.index}
