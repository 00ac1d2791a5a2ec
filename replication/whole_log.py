"""Reads a replica's whole log: the disk, and the bucket below the local start.

`Log` itself reads only the disk, so replication and repairs never wait for the store. Each function here
also raises RemoteReadError, and all but the searches belong in an attempt of `Log.loads`.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from logstore.log import Log
from logstore.time_search import TimeSearch
from replication.partition import LocalReplica

if TYPE_CHECKING:
    from logstore.remote.reads.reader import RemoteReader


def is_remote(log: Log, offset: int) -> bool:
    """Whether only the bucket has `offset`."""
    return log.start_offset <= offset < log.local_start_offset


def source_of(replica: LocalReplica, offset: int) -> Log | RemoteReader:
    """The reader of the records and the aborted transactions from `offset` on."""
    log = replica.log
    return replica.outbox.remote_reader(log, replica.key) if is_remote(log, offset) else log


def header_at(replica: LocalReplica, offset: int, up_to: int) -> BatchHeader | None:
    """The header of the first batch that ends after `offset`, and by `up_to`. Raises as `Log.read`."""
    if not isinstance(source := source_of(replica, offset), Log):
        if (header := source.header_at(offset)) is not None:
            return header if header.next_offset <= up_to else None
        offset = source.local_start
    found = replica.log.read(offset, 1, up_to=up_to)
    return read_header(found.file.read_at(found.position, BATCH_OVERHEAD)) if found.size else None


def search_by_time(replica: LocalReplica, timestamp: int | None, up_to: int) -> TimeSearch:
    """See `Log.offset_for_time`. None stands for the largest timestamp."""
    log = replica.log
    if not log.has_remote_head:
        local = log.max_timestamp(up_to) if timestamp is None else log.offset_for_time(timestamp, up_to=up_to)
        found = yield from local
        if not log.has_remote_head:
            return found
    from logstore.remote.reads.time_search import TieredSearch

    search = TieredSearch(log, partial(replica.outbox.remote_reader, log, replica.key), up_to)
    return (yield from search.max_timestamp() if timestamp is None else search.offset_for_time(timestamp))
