"""A fast decoder gives the reference decoder's rows, or gives up. That holds for damaged values too."""

import io
import json

import fastavro
import pyarrow as pa
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2
from hypothesis import given, settings
from hypothesis import strategies as st

from kraft.schemas.avro.codec import ParsedAvro
from kraft.sdk.arrow.decoders.avro import AvroDecoder
from kraft.sdk.arrow.decoders.json_values import JsonDecoder
from kraft.sdk.arrow.decoders.protobuf import ProtobufDecoder
from tests.example_counts import scaled

INTS = st.integers(-(2**31), 2**31 - 1)
LONGS = st.integers(-(2**63), 2**63 - 1)
DOUBLES = st.floats(allow_nan=False)
TEXTS = st.text(max_size=5)


@st.composite
def some_damaged(draw, bodies):
    found = draw(st.lists(bodies, min_size=1, max_size=5))
    if draw(st.booleans()):
        body = found.pop()
        at = draw(st.integers(0, 40))
        found.append(body[:at] + draw(st.binary(max_size=2)) + body[at + draw(st.integers(0, 2)) :])
    return found


def plain(values):
    """Arrow's own text, since Python's times end in the year 9999, and NaN equals nothing."""
    limit = {"element_size_limit": 1000} if "element_size_limit" in values.to_string.__doc__ else {}
    return values.to_string(window=1000, container_window=1000, **limit)  # older versions cut no element


def check(decoder, bodies):
    """Returns whether the fast decoder has answered."""
    array = pa.array(bodies, pa.binary())
    fast = decoder.try_fast(array)
    if fast is not None:
        (reference,) = decoder.reference(array, range(len(bodies)))
        assert reference.error is None
        fast.validate(full=True)
        assert fast.type == reference.values.type
        assert fast.equals(reference.values) or plain(fast) == plain(reference.values)
    return fast is not None


INNER = {"type": "record", "name": "Inner", "fields": [{"name": "text", "type": ["string", "null"]}]}
AVRO_FIELDS = {
    "flag": ("boolean", st.booleans()),
    "small": ("int", INTS),
    "large": (["null", "long"], st.none() | LONGS),
    "ratio": ("double", DOUBLES),
    "half": ("float", st.floats(width=32, allow_nan=False)),
    "text": ("string", TEXTS),
    "color": ({"type": "enum", "name": "Color", "symbols": ["A", "B"]}, st.sampled_from("AB")),
    "moment": ({"type": "long", "logicalType": "timestamp-millis"}, st.integers(-(10**15), 10**15)),
    "inner": (["null", INNER], st.none() | st.fixed_dictionaries({"text": st.none() | TEXTS})),
    "inners": (
        {"type": "array", "items": "Inner"},
        st.lists(st.fixed_dictionaries({"text": TEXTS}), max_size=2),
    ),
    "counts": ({"type": "map", "values": "long"}, st.dictionaries(TEXTS, LONGS, max_size=2)),
}
AVRO = {
    "type": "record",
    "name": "R",
    "fields": [{"name": k, "type": v} for k, (v, _) in AVRO_FIELDS.items()],
}
AVRO_DECODER = AvroDecoder(ParsedAvro(json.dumps(AVRO), ()))


def as_avro(value):
    fastavro.schemaless_writer(output := io.BytesIO(), AVRO, value)
    return output.getvalue()


AVRO_BODIES = st.fixed_dictionaries({name: values for name, (_, values) in AVRO_FIELDS.items()}).map(as_avro)


@settings(max_examples=scaled(200))
@given(AVRO_BODIES, some_damaged(AVRO_BODIES))
def test_avro(intact, bodies):
    assert check(AVRO_DECODER, [intact])
    check(AVRO_DECODER, bodies)


@pytest.mark.parametrize(
    ("kind", "holding"),
    [
        ("int", lambda number: number),
        (["null", "int"], lambda number: number),
        ({"type": "int", "logicalType": "date"}, lambda number: number),
        ({"type": "array", "items": "int"}, lambda number: [number]),
        ({"type": "map", "values": "int"}, lambda number: {"n": number}),
        (INNER | {"fields": [{"name": "n", "type": "int"}]}, lambda number: {"n": number}),
    ],
)
def test_an_avro_int_beyond_32_bits_does_not_wrap_around(kind, holding):
    schema = json.dumps(AVRO | {"fields": [{"name": "field", "type": kind}]})
    decoder = AvroDecoder(ParsedAvro(schema, ()))
    with_longs = json.loads(schema.replace('"int"', '"long"'))
    for number, fits in [(7, True), (2**32 + 7, False), (-(2**31) - 1, False)]:
        fastavro.schemaless_writer(output := io.BytesIO(), with_longs, {"field": holding(number)})
        assert check(decoder, [output.getvalue()]) == fits


def message_class():
    file = """name: "m.proto" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
    enum_type { name: "Kind" value { name: "A" number: 0 } value { name: "B" number: 1 } }
    message_type { name: "M"
      field { name: "small" number: 1 type: TYPE_SINT32 }
      field { name: "large" number: 2 type: TYPE_UINT64 }
      field { name: "text" number: 3 type: TYPE_STRING }
      field { name: "data" number: 4 type: TYPE_BYTES }
      field { name: "kind" number: 5 type: TYPE_ENUM type_name: ".Kind" }
      field { name: "ratios" number: 6 type: TYPE_DOUBLE label: LABEL_REPEATED }
      field { name: "at" number: 7 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
      field { name: "counts" number: 8 type: TYPE_MESSAGE type_name: ".M.CountsEntry" label: LABEL_REPEATED }
      field { name: "maybe" number: 9 type: TYPE_INT32 oneof_index: 0 }
      oneof_decl { name: "choice" }
      nested_type { name: "CountsEntry" options { map_entry: true }
        field { name: "key" number: 1 type: TYPE_STRING }
        field { name: "value" number: 2 type: TYPE_INT64 } } }"""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(text_format.Parse(file, descriptor_pb2.FileDescriptorProto()))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("M"))


MESSAGE = message_class()
PROTOBUF_DECODER = ProtobufDecoder(MESSAGE.DESCRIPTOR)
PROTOBUF_BODIES = st.fixed_dictionaries(
    {},
    optional={
        "small": INTS,
        "large": st.integers(0, 2**64 - 1),
        "text": TEXTS,
        "data": st.binary(max_size=3),
        "kind": st.integers(0, 2),
        "ratios": st.lists(DOUBLES, max_size=2),
        "at": st.fixed_dictionaries(
            {"seconds": st.integers(-(10**12), 10**12), "nanos": st.integers(0, 10**9 - 1)}
        ),
        "counts": st.dictionaries(TEXTS, LONGS, max_size=1),
        "maybe": INTS,
    },
).map(lambda fields: MESSAGE(**fields).SerializeToString())


@settings(max_examples=scaled(200))
@given(PROTOBUF_BODIES, some_damaged(PROTOBUF_BODIES))
def test_protobuf(intact, bodies):
    assert check(PROTOBUF_DECODER, [intact])
    check(PROTOBUF_DECODER, bodies)


KEYS = st.sampled_from("abc")
DOCUMENTS = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | TEXTS | st.just("2026-01-01"),
    lambda parts: st.lists(parts, max_size=2) | st.dictionaries(KEYS, parts),
    max_leaves=4,
)


@settings(max_examples=scaled(400))
@given(some_damaged(st.dictionaries(KEYS, DOCUMENTS).map(lambda value: json.dumps(value).encode())))
def test_json(bodies):
    assert check(JsonDecoder(), [b'{"a": [1, 2.5]}'])
    check(JsonDecoder(), bodies)
