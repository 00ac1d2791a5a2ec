"""A part of a Protobuf message that has no JSON form costs only that part."""

import json

import pytest

from kraft.schemas.reading import value_reader
from kraft.schemas.schema import SchemaType

pytestmark = pytest.mark.cluster  # protoc is a process

EVENT = """
    syntax = "proto3";
    import "google/protobuf/any.proto";
    import "google/protobuf/timestamp.proto";
    message Event {
        string type = 1;
        repeated google.protobuf.Any data = 2;
        google.protobuf.Timestamp at = 3;
    }
"""


def field(number, data):
    return bytes([number << 3 | 2, len(data)]) + data


def packed(name, data):
    return field(2, field(1, b"a.org/" + name) + field(2, data))


def test_the_other_fields_are_shown():
    parts = [
        field(1, b"placed"),
        packed(b"shop.Order", b"abc"),
        packed(b"Event", b"\xff"),
        packed(b"Event", field(1, b"inner")),
        field(3, b"\x08" + b"\x80" * 6 + b"\x01"),
    ]
    assert json.loads(value_reader(SchemaType.PROTOBUF, EVENT, {})(b"\0" + b"".join(parts))) == {
        "type": "placed",
        "data": [
            {"@type": "a.org/shop.Order", "value": "YWJj"},
            {"@type": "a.org/Event", "value": "/w=="},
            {"@type": "a.org/Event", "type": "inner", "data": []},
        ],
        "at": {"seconds": str(2**42), "nanos": 0},
    }
