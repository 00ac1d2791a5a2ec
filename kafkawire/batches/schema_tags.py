"""Finds the schemas that a batch's records name, without decoding the records.

A tag is a zero byte and an id of 4 bytes, or the byte 1 and a GUID. The header `__key_schema_id` or
`__value_schema_id` has the tag. Without that header, the key or the value begins with the tag.
"""

from collections.abc import Container
from typing import Final
from uuid import UUID

from kafkawire.aliases import Buffer
from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.cursor import ANY_OFFSETS, RecordCursor
from kafkawire.kernels.tags import GUID_BYTES, ID_BYTES, find_other_tags
from kafkawire.steps import Steps

WORK_PER_STEP: Final = 16_000 if IS_COMPILED else 1000
"""Records and decoded headers after which a step ends."""
MAX_FOUND: Final = 1000

FoundTags = list[tuple[int, bytes]]
"""Indexes of records in their batch, each with the bytes in the place of its tag."""


def schema_of(tag: bytes) -> int | str | None:
    """The id or the GUID. None if the bytes are no tag."""
    if len(tag) == ID_BYTES and tag[0] == 0:
        return int.from_bytes(tag[1:])
    return str(UUID(bytes=tag[1:])) if len(tag) == GUID_BYTES and tag[0] == 1 else None


def other_tags(section: Buffer, count: int, field: str, known: Container[bytes]) -> Steps[FoundTags]:
    """The first records whose `key` or `value` is not null, and has no `known` tag.

    Raises KafkaError(INVALID_RECORD) unless `section` consists of `count` records.
    """
    found: FoundTags = []
    cursor = RecordCursor(section, count, ANY_OFFSETS, step=1000)
    work = 0
    while True:
        # Copying a window takes as long as reading some records.
        work += max(find_other_tags(cursor, field, known, found), 32)
        if len(found) >= MAX_FOUND or not cursor.next_step():
            return found[:MAX_FOUND]
        if work >= WORK_PER_STEP:
            work = 0
            yield
