"""Translates the records of `__consumer_offsets` to JSON, so that they can be read and filtered.

The version at the start of a key names the record's type, and with it the layout of the value. The layouts
are those of Kafka's group coordinator. Tagged fields, and the subscriptions and assignments of classic
members, are left out.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from kafkawire.codec.reader import FieldReader
from kafkawire.errors import KafkaError
from kafkawire.records import DecodedRecord
from kraft.admin.operations.topics.lookup import id_text

GROUPS_FORMAT: Final = "consumer-offsets"

_Fields = dict[str, object]
_UNREADABLE: Final = (LookupError, struct.error, UnicodeDecodeError, KafkaError)
_FLEXIBLE_FROM: Final = 4
"""The first version of an offset or a classic group with compact lengths. Newer types always have them."""


def translated_record(record: DecodedRecord) -> DecodedRecord:
    """The record with JSON as its key and value. A key or value of an unknown layout keeps its bytes."""
    with suppress(*_UNREADABLE):
        code, reader = _opened(record.key or b"", compact_from=None)
        kind, key_names, read_value = _TYPES[code]
        key: _Fields = {"type": kind, "group": reader.string()}
        key |= {name: reader.int32() if name == "partition" else reader.string() for name in key_names}
        record = record._replace(key=msgspec.json.encode(key))
        if record.value is not None:
            version, reader = _opened(record.value, compact_from=_FLEXIBLE_FROM if code <= 2 else 0)
            record = record._replace(value=msgspec.json.encode(read_value(reader, version)))
    return record


def _opened(data: bytes, *, compact_from: int | None) -> tuple[int, FieldReader]:
    (version,) = struct.unpack_from(">h", data)
    compact = compact_from is not None and version >= compact_from
    return version, FieldReader(memoryview(data), compact=compact, position=2)


def _offset(reader: FieldReader, version: int) -> _Fields:
    return {
        "offset": reader.int64(),
        "leader_epoch": reader.int32() if version >= 3 else -1,
        "metadata": reader.string(),
        "commit_timestamp": reader.int64(),
    }


def _classic_group(reader: FieldReader, version: int) -> _Fields:
    return {
        "protocol_type": reader.string(),
        "generation": reader.int32(),
        "protocol": reader.nullable_string(),
        "leader": reader.nullable_string(),
        "state_timestamp": reader.int64() if version >= 2 else -1,
        "members": [_classic_member(reader, version) for _ in reader.items()],
    }


def _classic_member(reader: FieldReader, version: int) -> _Fields:
    member: _Fields = {
        "member": reader.string(),
        "instance_id": reader.nullable_string() if version >= 3 else None,
        "client_id": reader.string(),
        "client_host": reader.string(),
        "rebalance_timeout_ms": reader.int32() if version >= 1 else -1,
        "session_timeout_ms": reader.int32(),
    }
    reader.nullable_bytes()
    reader.nullable_bytes()
    reader.skip_tags()
    return member


def _epoch(reader: FieldReader, _version: int) -> _Fields:
    return {"epoch": reader.int32()}


def _member(reader: FieldReader, _version: int) -> _Fields:
    return {
        "instance_id": reader.nullable_string(),
        "rack": reader.nullable_string(),
        "client_id": reader.string(),
        "client_host": reader.string(),
        "topics": [reader.string() for _ in reader.items()],
        "regex": reader.nullable_string(),
        "rebalance_timeout_ms": reader.int32(),
        "assignor": reader.nullable_string(),
    }


def _target_assignment(reader: FieldReader, _version: int) -> _Fields:
    return {"assigned": _partitions(reader)}


def _current_assignment(reader: FieldReader, _version: int) -> _Fields:
    return {
        "epoch": reader.int32(),
        "previous_epoch": reader.int32(),
        "state": reader.int8(),
        "assigned": _partitions(reader),
        "pending_revocation": _partitions(reader),
    }


def _partitions(reader: FieldReader) -> list[_Fields]:
    topics: list[_Fields] = []
    for _ in reader.items():
        topics.append({"topic_id": id_text(reader.uuid()), "partitions": reader.int32s()})
        reader.skip_tags()
    return topics


def _matching_topics(reader: FieldReader, _version: int) -> _Fields:
    return {"topics": [reader.string() for _ in reader.items()]}


_TYPES: Final[dict[int, tuple[str, tuple[str, ...], Callable[[FieldReader, int], _Fields]]]] = {
    0: ("offset", ("topic", "partition"), _offset),
    1: ("offset", ("topic", "partition"), _offset),
    2: ("classic-group", (), _classic_group),
    3: ("consumer-group", (), _epoch),
    5: ("member", ("member",), _member),
    6: ("target-epoch", (), _epoch),
    7: ("target-assignment", ("member",), _target_assignment),
    8: ("current-assignment", ("member",), _current_assignment),
    16: ("regex", ("regex",), _matching_topics),
}
"""By a key's version: the type's name, the key's fields after the group, and the reader of the value."""
