"""Downloads the log of one replica. After a failure of the store, the work goes on where it has stopped."""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any

from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.restore.source import RestoreSource
from kraft.server.broker.disks.partition_metadata import TopicIds, write_topic_id
from kraft.server.stepping.runner import run_blocking
from logstore.config import LogConfig
from logstore.disk.storage import StorageError, StorageFullError
from logstore.producers.snapshots import CorruptSnapshotError
from logstore.remote.building import LogBuilder
from logstore.remote.extents import BucketError
from logstore.remote.producer_layers import merge_layers
from logstore.remote.remote_log import RemoteLog
from logstore.steps import BlockingCall
from logstore.validation import OffsetsOutOfOrder
from metadata.configs.restore_keys import SKIP_DAMAGED
from metadata.records import RestoredTopicRecord


class LogBuild:
    """The build of partition `index`. `done` counts the downloaded bytes."""

    def __init__(
        self, access: BucketAccess, source: RestoreSource, topic: str, index: int, state: RestoredTopicRecord
    ) -> None:
        self.topic = topic
        self.done = 0
        self._access = access
        self._directories = access.base.directories
        self._source = source
        self._index = index
        self._state = state
        self._directory = ""
        self._builder: LogBuilder | None = None
        self._next_offset = 0

    async def advance(self) -> None:
        """Complete the log, and hand it to the log directories. Raises BucketError, StorageError."""
        try:
            await self._build()
        except StorageError:
            self.abandon()
            raise
        except (KafkaError, OffsetsOutOfOrder, CorruptSnapshotError, FileNotFoundError) as error:
            self.abandon()
            raise BucketError(f"partition {self._index} cannot be built: {error}") from None

    def abandon(self) -> None:
        """Give up the unfinished files. No `advance` may be running."""
        builder = self._builder
        directory = self._directory
        self._builder = None
        self._directory = ""
        self.done = 0
        if builder is not None:
            builder.abandon()
        if directory:
            self._directories.built.discard(directory)

    async def _build(self) -> None:
        state = self._state
        access = self._access
        named = access.base.configuration.current_value(access.image, SKIP_DAMAGED)
        skips = isinstance(named, tuple) and self.topic in named
        catalog = await self._source.catalog()
        remote = catalog.restored_log((state.source_topic_id.bytes, self._index))
        builder = self._builder or await self._begin(remote, catalog.name.time_ms, skips=skips)
        async with contextlib.aclosing(
            self._source.segments(remote.spans, self._next_offset, skips=skips)
        ) as found:
            async for span, data in found:
                self._check_room(span.size)
                await _in_thread(
                    partial(builder.skip, span) if data is None else partial(builder.add, span, data)
                )
                self._next_offset = span.next_offset
                self.done = self.done + span.size
                if data is None:
                    Events("restore").error(
                        "restore.skipped",
                        topic=self.topic,
                        partition=self._index,
                        offset=span.base_offset,
                        end=span.next_offset,
                        object=span.content.object_name,
                    )
        committed = await self._committed_producers(builder, skips=skips)
        checkpoints = await _in_thread(partial(builder.finish, committed))
        self._directories.built.add(state.topic_id, self._index, self._directory, checkpoints)
        self._builder = None
        self._directory = ""

    async def _committed_producers(self, builder: LogBuilder, *, skips: bool) -> frozenset[int] | None:
        """The producers whose open transactions the log commits. The log aborts the other transactions.

        None in the restore of a cluster, whose coordinators end the transactions. A topic that is restored
        alone has a new id, so no coordinator knows its producers. The backup's transaction log then decides,
        unless it says nothing about this partition's transactions: a mirror's producers are those of another
        cluster, and a partition that is behind may end in a transaction that was aborted long ago.
        """
        source_id = self._state.source_topic_id
        if self._state.topic_id == source_id:
            return None
        if not builder.has_open_transactions:
            return frozenset()
        catalog = await self._source.catalog()
        is_behind = self._index in catalog.topics[source_id.bytes].behind
        if is_behind or await self._source.was_mirrored(source_id):
            return frozenset()
        return await self._source.committed_producers(skips=skips)

    async def _begin(self, remote: RemoteLog, now_ms: int, *, skips: bool) -> LogBuilder:
        found = [await self._source.read(layer, skips=skips) for layer in remote.producer_layers]
        layers = [bytes(data) for data in found if data is not None]
        snapshot = await _in_thread(partial(merge_layers, layers)) if len(layers) == len(found) else b""
        config = self._access.base.configuration.log_config(self._access.image, self.topic)
        is_tiered = self._state.needs_objects and config.remote_storage_enable
        self._directory = self._directories.built.choose((self.topic, self._index), self._access.token())
        self._check_room(0 if is_tiered else remote.size)
        builder = await _in_thread(partial(self._create, config, remote, now_ms))
        await _in_thread(partial(builder.begin_at_end if is_tiered else builder.begin, snapshot))
        self._next_offset = remote.end_offset if is_tiered else 0
        return builder

    def _create(self, config: LogConfig, remote: RemoteLog, now_ms: int) -> LogBuilder:
        storage = self._directories.built.storage
        storage.make_directory(self._directory)
        stored = TopicIds(None, None) if remote.end_offset else None  # an empty log needs no sync
        write_topic_id(storage, self._directory, self._state.topic_id, stored)
        self._builder = LogBuilder(storage, self._directory, config, remote, now_ms)
        return self._builder

    def _check_room(self, size: int) -> None:
        """A log that does not fit must not stop the writes to other topics."""
        volume = self._directories.reserve.volume_of(self._directory)
        if volume.is_full or (volume.free >= 0 and volume.free - volume.reserve < size):
            raise StorageFullError(volume.path, f"has no room for partition {self._index}")


async def _in_thread[T](work: Callable[[], T]) -> T:
    await run_blocking(call := BlockingCall[Any](work))
    result: T = call.result
    return result
