"""A replayed record is addressed to the groups in which it has failed, and other groups skip the record.

The address also names the topic. A program that forwards a record with its headers therefore hides the record
from no group of the next topic.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from kafkawire.batches.columns import RecordHeaders
from kafkawire.errors import KafkaError
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords

ADDRESS_PREFIX: Final = "kraft.replay."
_TOPIC: Final = ADDRESS_PREFIX + "topic"
_GROUP: Final = ADDRESS_PREFIX + "group"
_SIGN: Final = _GROUP.encode()


def address_headers(topic: str, groups: Iterable[str]) -> list[tuple[str, bytes | None]]:
    """The headers of a record of `topic` that is only for these groups."""
    return [(_TOPIC, topic.encode()), *((_GROUP, group.encode()) for group in sorted(groups))]


def is_for_others(headers: Iterable[tuple[str, bytes | None]], topic: str, group: str) -> bool:
    """Whether `group` skips a record of `topic`."""
    address = [header for header in headers if header[0] in (_TOPIC, _GROUP)]
    groups = [content for name, content in address if name == _GROUP]
    return bool(groups) and (_TOPIC, topic.encode()) in address and group.encode() not in groups


def parts_for(records: LazyRecords, topic: str, group: str) -> Iterator[LazyRecords]:
    """The runs of records that `group` does not skip. A batch without an address is not decoded."""
    start = 0
    passed = 0
    for batch, indexes in records.spans():
        for at, headers in enumerate(_headers_with_addresses(batch)[indexes.start : indexes.stop], passed):
            if is_for_others(headers, topic, group):
                if start < at:
                    yield records.part(start, at)
                start = at + 1
        passed += len(indexes)
    if start < passed:
        yield records.part(start) if start else records


def _headers_with_addresses(batch: FetchedBatch) -> Sequence[RecordHeaders]:
    """The headers of each record, or nothing if no record has an address."""
    try:
        return batch.columns().headers if batch.contains(_SIGN) else ()
    except KafkaError:  # the reader raises the error when it comes to the batch
        return ()
