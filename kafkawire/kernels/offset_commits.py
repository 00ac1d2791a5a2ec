"""Reads and writes the topics of an OffsetCommit. `kafkawire.frequent.group_traffic` has the versions."""

from __future__ import annotations

from struct import Struct
from typing import Any, Final
from uuid import UUID

from kafkawire.codec.primitives import compact_string, plain_string
from kafkawire.codec.varints import unsigned
from kafkawire.kernels.fields import FieldReader

_LEADER_EPOCHS: Final = 6
_FLEXIBLE: Final = 8
_TOPIC_IDS: Final = 10
_NO_TOPIC_ID: Final = bytes(16)

_INT32: Final = Struct(">i")
_INDEX_OFFSET: Final = Struct(">iq")
_INDEX_OFFSET_EPOCH: Final = Struct(">iqi")
_INDEX_ERROR: Final = Struct(">ih")
_INDEX_ERROR_TAGS: Final = Struct(">ihB")

_new_tuple: Final[Any] = tuple.__new__
"""Makes a named tuple without the Python code of its constructor."""


def read_topics(
    reader: FieldReader, version: int, most_partitions: int, topic_type: Any, partition_type: Any
) -> list[Any]:
    """Read a request's topics as named tuples of the two types. Raises as `FieldReader`."""
    topics = []
    for _ in reader.required_items(most_partitions):
        name = ""
        topic_id = None
        if version < _TOPIC_IDS:
            name = reader.string()
        elif (raw_id := reader.uuid()) != _NO_TOPIC_ID:
            topic_id = UUID(bytes=raw_id)
        partitions = []
        for _ in reader.required_items(most_partitions):
            if version >= _LEADER_EPOCHS:
                index, offset, epoch = reader.fields(_INDEX_OFFSET_EPOCH)
            else:
                (index, offset) = reader.fields(_INDEX_OFFSET)
                epoch = -1
            partitions.append(_new_tuple(partition_type, (index, offset, epoch, reader.nullable_string())))
            reader.skip_tags()
        most_partitions -= len(partitions)
        topics.append(_new_tuple(topic_type, (name, topic_id, partitions)))
        reader.skip_tags()
    return topics


def encode_results(version: int, topics: Any) -> bytes:
    """The topics of a response, from tuples of a name, a topic id, and (partition, error code) pairs."""
    is_flexible = version >= _FLEXIBLE
    encoded = []
    for name, topic_id, partitions in topics:
        if version >= _TOPIC_IDS:
            topic = _NO_TOPIC_ID if topic_id is None else topic_id.bytes
        else:
            topic = compact_string(name) if is_flexible else plain_string(name)
        if is_flexible:
            entries = [_INDEX_ERROR_TAGS.pack(index, code, 0) for index, code in partitions]
        else:
            entries = [_INDEX_ERROR.pack(index, code) for index, code in partitions]
        encoded.append(topic + _array(entries, is_flexible) + (b"\x00" if is_flexible else b""))
    return _array(encoded, is_flexible)


def _array(items: list[bytes], is_compact: bool) -> bytes:
    count: bytes = unsigned(len(items) + 1) if is_compact else _INT32.pack(len(items))
    return count + b"".join(items)
