"""Recognizes an old file of entries beside the segment that has replaced its own.

Such entries are valid, and would condemn intact batches. A repair could then even bring back the records
that compaction has removed. But entries are also the only witness against an old or a foreign segment. So
they count as outdated only if the segment is whole without them, and a later change of the log explains the
first batch that disagrees:

- Compaction or an erasure has removed that batch or some of its records, or has set its delete horizon.
- A truncation has made room for another leader's batch, whose epoch the log's checkpoint confirms.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from logstore.segments.damage import Damage
from logstore.segments.entries import Entries, Entry
from logstore.segments.segment import Segment
from logstore.segments.walk import NO_LIMIT, LogFacts, walk_without_entries
from logstore.steps import LogSteps, in_thread

_ENTRIES_AT_ONCE: Final = 4096

_ReadAt = Callable[[int, int], bytes]


def are_entries_outdated(segment: Segment, facts: LogFacts, limit: int) -> LogSteps[bool]:
    """Whether the entries describe an earlier segment. Raises StorageError.

    The segment need not be loaded. `limit` is the next segment's base offset, or NO_LIMIT.
    """
    yield from segment.at_hand(segment.file.open_at_hand)
    search = partial(_first_disagreement, segment.entries, segment.file.reader())
    disagreement = yield from in_thread(search)
    if disagreement is None or not _has_replaced(*disagreement, facts):
        return False
    for found in walk_without_entries(segment, facts, limit):
        if isinstance(found, Damage):
            return False
        yield None if isinstance(found, tuple) else found
    return True


def _first_disagreement(entries: Entries, read_at: _ReadAt) -> tuple[BatchHeader, BatchHeader] | None:
    """The header in the segment, and that of its entry. Entries whose last one agrees are current."""
    last = entries.last_before(NO_LIMIT)
    if last is None or _header_at(last, read_at) == last.header:
        return None
    position = 0
    while saved := entries.saved_from(position, _ENTRIES_AT_ONCE):
        for entry in saved:
            header = _header_at(entry, read_at)
            if header != entry.header:
                return None if header is None else (header, entry.header)
        position = saved[-1].position + 1
    return None


def _header_at(entry: Entry, read_at: _ReadAt) -> BatchHeader | None:
    with contextlib.suppress(KafkaError):
        return read_header(read_at(entry.position, BATCH_OVERHEAD))
    return None


def _has_replaced(header: BatchHeader, entered: BatchHeader, facts: LogFacts) -> bool:
    if header.crc == entered.crc:  # the same batch, with a flipped offset, length or epoch
        return False
    if header.base_offset > entered.base_offset:
        return facts.may_have_gaps
    epoch = header.partition_leader_epoch
    if epoch != entered.partition_leader_epoch:
        return facts.epochs.epoch_at(header.base_offset) == epoch
    is_thinned = header.record_count < entered.record_count
    has_new_horizon = header.has_delete_horizon and not entered.has_delete_horizon
    may_be_rewritten = facts.may_have_gaps or header.base_offset < facts.start_offset
    return may_be_rewritten and header.next_offset == entered.next_offset and (is_thinned or has_new_horizon)
