"""Mutants of mirrors. Most are bugs that other products had, and name their report."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from chaos.mirrors.history import FORCED, PLANNED, STANDBY, UNCLEAN
from chaos.simulation.planting import Mutant, Replacement, replaced
from chaos.simulation.scenario import Scenario
from coordinator.group import shard
from coordinator.group.mirrored_offsets import due_offsets
from kafkawire.records import headers
from kraft.server.broker.mirrors import reports, topic_configs
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.group_sync import GroupSurvey
from kraft.server.broker.mirrors.source import SourceCluster, SourceError
from logstore.log import Log
from metadata import first_ids
from replication.mirrors.partition_copy import PartitionCopy
from replication.mirrors.stopping import append_stop_markers
from replication.partition import LocalReplica

_init = PartitionCopy.__init__
_answered = PartitionCopy.answered
_request_start = Log.request_start
_ranges = MirrorContext.ranges
_copy = GroupSurvey._copy
_close = SourceCluster.close


def _start_at_the_resumed_offset(self: PartitionCopy, replica: LocalReplica, *args: Any) -> None:
    _init(self, replica, *args)
    replica.log.request_start(replica.high_watermark)


def _trimming(wrong_start: Callable[[Log, int, int], int]) -> Replacement:
    """`wrong_start` gets the log, the source's start, and the offset of the fetch."""

    def answered(self: PartitionCopy, position: Any, *args: Any) -> None:
        def advance(log: Log, start: int) -> None:
            _request_start(log, wrong_start(log, start, position.offset))

        with replaced([(Log, "request_start", advance)]):
            _answered(self, position, *args)

    return PartitionCopy, "answered", answered


def _end_of_batch(log: Log, start: int, _fetched: int) -> int:
    batch = log.read(start, 1, up_to=log.end_offset).verified()
    return next((header.next_offset for _, header in headers(batch) if header.base_offset < start), start)


def _clamping(wrong_range: Callable[[int, int], tuple[int, int]]) -> Replacement:
    async def ranges(self: MirrorContext, topics: Any) -> object:
        return {name: wrong_range(*offsets) for name, offsets in (await _ranges(self, topics)).items()}

    return MirrorContext, "ranges", ranges


async def _close_when_answered(self: SourceCluster) -> None:
    while True:
        with suppress(SourceError):
            await self.metadata(())
            return await _close(self)
        await asyncio.sleep(1.0)


async def _copy_caught_up(self: GroupSurvey, group: Any, offsets: Any, ranges: Any) -> None:
    caught_up = [
        offset
        for offset in offsets
        if offset.offset >= ranges.get((offset.topic, offset.partition), (0, 0))[1]
    ]
    await _copy(self, group, caught_up, ranges)


def _keep_the_first_offsets(command: Any, stored: Any, *args: Any) -> object:
    due, has_moved = due_offsets(command, stored, *args)
    return tuple(offset for offset in due if offset.partition not in stored.get(offset.topic, ())), has_moved


def _stop_without_aborts(replica: LocalReplica, *args: Any, **options: Any) -> object:
    with replaced([(type(replica.log.producers), "__iter__", lambda _: iter(()))]):
        return append_stop_markers(replica, *args, **options)


def _trust_the_source(self: PartitionCopy, _records: memoryview) -> None:
    assert self._position is not None
    self._position = self._position._replace(offset=self.replica.log.end_offset, compares=False)
    self.is_compared = True


def _story(name: str, *kinds: str) -> Scenario:
    return Scenario({"flush": False}, {"every": dict.fromkeys(kinds, 1.0)}, name)


MUTANTS: Mapping[str, Mutant] = {
    "copied-producers-remembered": Mutant(
        "a new producer with a copied id is taken for a duplicate (Redpanda 31659)",
        ((first_ids, "first_producer_id", lambda _: 2**40),),
        _story(PLANNED),
    ),
    "start-jumps-at-failover": Mutant(
        "a new leader of a copy deletes the records below its position (Redpanda 30785)",
        ((PartitionCopy, "__init__", _start_at_the_resumed_offset),),
        _story(STANDBY, "leave"),
    ),
    "idle-copy-untrimmed": Mutant(
        "the log start follows only with new records (Redpanda 30996)",
        (_trimming(lambda log, start, fetched: start if fetched < log.end_offset else 0),),
        _story(STANDBY, "trim"),
    ),
    "trim-takes-whole-batch": Mutant(
        "a log start inside a batch deletes the rest of the batch (Redpanda 29510)",
        (_trimming(_end_of_batch),),
        _story(STANDBY, "trim"),
    ),
    "absent-source-delays-stop": Mutant(
        "a broker retries its source before it stops (Redpanda 28141)",
        ((SourceCluster, "close", _close_when_answered),),
        _story(STANDBY),
    ),
    "offset-beyond-copy": Mutant(
        "a group's offset is not limited to the copy's end (KAFKA-12468, KAFKA-12635)",
        (_clamping(lambda start, _end: (start, 2**62)),),
        _story(STANDBY, "cut-follower"),
    ),
    "offset-in-deleted-records": Mutant(
        "a group's offset is not raised to the copy's start (Redpanda Connect 3506)",
        (_clamping(lambda _start, end: (0, end)),),
        _story(STANDBY, "trim"),
    ),
    "stale-offsets-kept": Mutant(
        "a group's offsets stop following (KAFKA-13659, KAFKA-15905)",
        ((shard, "due_offsets", _keep_the_first_offsets),),
        _story(STANDBY),
    ),
    "lagging-group-left-out": Mutant(
        "a group's offsets follow only when the group has caught up (KAFKA-16622)",
        ((GroupSurvey, "_copy", _copy_caught_up),),
        _story(STANDBY),
    ),
    "moved-group-rewound": Mutant(
        "the source's offsets replace those of a group that has moved (Redpanda Connect 3503)",
        ((shard, "due_offsets", lambda command, _stored, *args: due_offsets(command, {}, *args)),),
        _story(STANDBY),
    ),
    "throttled-replicas-copied": Mutant(
        "configs that name the source's brokers follow (KAFKA-20163)",
        ((topic_configs, "PREFIXES_OF_ONE_CLUSTER", ()),),
        _story(STANDBY),
    ),
    "open-transaction-inherited": Mutant(
        "a promotion does not abort a transaction that lacks its marker (KAFKA-20716)",
        ((reports, "append_stop_markers", _stop_without_aborts),),
        _story(FORCED),
    ),
    "divergence-unnoticed": Mutant(
        "a copy goes on after its source has replaced records",
        ((PartitionCopy, "_compare", _trust_the_source),),
        _story(UNCLEAN),
    ),
}
