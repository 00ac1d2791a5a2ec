"""Finds the stray logs that would undo an erasure, and that a recorded decision allows to remove.

- The metadata record the deletion of the log's topic. That they merely lack the topic is not enough.
- The partition's log start has passed all offsets of the stray log.
- The partition has deleted or compacted some of those offsets, and its leader has committed the stray log's
  last batch. The stray log then has nothing else that the partition lacks.

The last two cases wait for as long as a replica may keep deleted records. So a short retention does not take
a stray log away before anybody has seen it.
"""

import contextlib
from collections import deque
from functools import lru_cache, partial
from typing import Any, Final, NamedTuple

from kafkawire.errors import KafkaError
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.disks.stray_census import StrayLog
from kraft.server.stepping.disk_threads import in_disk_thread
from kraft.server.stepping.loading import when_at_hand
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from logstore.disk.files import LOG, offset_in_name, path_of
from logstore.disk.storage import Storage, StorageError
from logstore.segments.loads import Load
from logstore.segments.scan import in_order, scan_headers
from metadata.levels import Level, allows
from replication.fetches.fetch_messages import decode_as
from replication.reused_epochs import ASK_AGAIN, NO_CHECKSUM, ComparedBatch, leader_checksum

IS_ERASED: Final = "log.is_erased"
CALL_TIMEOUT: Final = 5.0
REMEMBERED_LOGS: Final = 10_000


class _Content(NamedTuple):
    """A stray log's first offset, and its last batch."""

    start: int
    last_offset: int
    epoch: int
    checksum: int


class _Question(NamedTuple):
    topic_id: bytes
    partition: int
    leader_epoch: int
    content: _Content


class StrayErasure:
    """Asks the leaders about this broker's stray logs, and answers as a leader."""

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._read = partial(_read_content, base.directories.storage)
        self._recall = lru_cache(REMEMBERED_LOGS)(self._read)

    async def is_due(self, stray: StrayLog, age: int) -> bool:
        """Whether to remove a log that has been stray for `age` seconds."""
        image = self._base.metadata.image
        if stray.topic_id is None or not allows(image, Level.RESTORABLE_TABLES):
            return False
        if (topic := image.topics.by_id.get(stray.topic_id)) is None:
            return stray.topic_id in image.deleted_topics
        config = self._base.configuration.log_config(image, topic.name)
        partition = topic.partition(stray.partition)
        if partition is None or age * 1000 < min(config.segment_ms, config.max_compaction_lag_ms):
            return False
        with contextlib.suppress(PeerError, KafkaError, StorageError, FileNotFoundError):
            if (content := await in_disk_thread(partial(self._recall, stray))) is None:
                return False
            question = _Question(stray.topic_id.bytes, stray.partition, partition.leader_epoch, content)
            if await self._ask(partition.leader, question):
                if await in_disk_thread(partial(self._read, stray)) == content:
                    return True
                self._recall.cache_clear()  # a later log has got the same name
        return False

    async def _ask(self, leader_id: int, question: _Question) -> bool:
        if leader_id == self._base.identity.node_id:
            return await when_at_hand(partial(self._is_erased, question))
        peer = self._base.broker_links.peer(leader_id)
        return peer is not None and (await peer.call(IS_ERASED, question, timeout=CALL_TIMEOUT)).value is True

    async def answer(self, _link: object, value: Any) -> CallResult:
        """Handle `IS_ERASED`. Raises KafkaError for a malformed request, StorageError."""
        return CallResult(await self._ask(self._base.identity.node_id, decode_as(value, _Question)))

    def _is_erased(self, question: _Question) -> bool | Load:
        leader = self._base.replicas.by_key(question[:2])
        content = question.content
        if leader is None:
            return False
        log = leader.log
        last = ComparedBatch(*question[:3], content.epoch, content.last_offset)
        compacted_to = log.compaction.compacted_to
        if max(log.start_offset, compacted_to) <= content.start or last.offset >= leader.high_watermark:
            return False
        checksum = log.loads.attempt(last, partial(leader_checksum, leader, last))
        if isinstance(checksum, Load):
            return checksum
        if last.offset < log.start_offset:
            return checksum != ASK_AGAIN
        # The epochs have agreed, and the batch is compacted or offloaded.
        had_batch = checksum == NO_CHECKSUM and last.offset < max(compacted_to, log.local_start_offset)
        is_intact = not (log.integrity.is_suspect or log.remote_damage)
        return is_intact and (had_batch or checksum == content.checksum)


def _read_content(storage: Storage, stray: StrayLog) -> _Content | None:
    """None if the log is empty, or damage hides its end. Raises StorageError, FileNotFoundError."""
    found = (offset_in_name(name, LOG) for name in storage.list(stray.directory))
    bases = sorted(base for base in found if base is not None)
    for base in reversed(bases):
        with contextlib.closing(storage.open(path_of(stray.directory, base, LOG))) as file:
            if not (size := file.size()):
                continue
            with contextlib.suppress(KafkaError):
                for position, last in deque(in_order(scan_headers(file, 0, size), base), maxlen=1):
                    if position + last.size == size and last.partition_leader_epoch >= 0:
                        return _Content(bases[0], last.last_offset, last.partition_leader_epoch, last.crc)
            return None
    return None
