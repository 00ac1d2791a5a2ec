"""Holds verdicts against records that Google's library writes with one version and reads with another."""

from itertools import product

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass
from hypothesis import given, settings
from hypothesis import strategies as st

from kraft.schemas.protobuf.compatibility import compare
from kraft.schemas.protobuf.fields import Types
from kraft.schemas.schema import Direction, Verdict
from tests.example_counts import scaled

EXTREMES = {
    **dict.fromkeys(("int32", "sint32", "sfixed32"), (-(2**31), 2**31 - 1)),
    **dict.fromkeys(("int64", "sint64", "sfixed64"), (-(2**63), 2**63 - 1)),
    **dict.fromkeys(("uint32", "fixed32"), (1, 2**32 - 1)),
    **dict.fromkeys(("uint64", "fixed64"), (1, 2**64 - 1)),
    **dict.fromkeys(("float", "double"), (0.5, -2.5)),
    "bool": (True, True),
    "enum": (-1, 7),
    "string": ("é", "a"),
    "bytes": (b"\xff", b"a"),
    "message": ({"n": 1}, {"n": 2}),
}
KINDS = st.sampled_from(list(EXTREMES))
PLACES = st.sampled_from(["optional", "repeated", "required", "x", "y"])
"""A label, or the name of a oneof."""

Fields = dict[int, tuple[str, str]]


def file_of(fields: Fields, syntax: str) -> FileDescriptorProto:
    file = FileDescriptorProto(name="a", syntax=syntax)
    file.enum_type.add(name="E", value=[{"name": f"V{abs(n)}", "number": n} for n in (0, -1, 7)])
    file.message_type.add(name="N").field.add(name="n", number=1, type="TYPE_INT32", label="LABEL_OPTIONAL")
    oneofs = sorted({place for _, place in fields.values()} & {"x", "y"})
    message = file.message_type.add(name="M", oneof_decl=[{"name": oneof} for oneof in oneofs])
    for number, (kind, place) in fields.items():
        has_label = place == "repeated" or (place, syntax) == ("required", "proto2")
        message.field.add(
            name=f"f{number}",
            number=number,
            type=f"TYPE_{kind.upper()}",
            type_name={"enum": ".E", "message": ".N"}.get(kind),
            label=f"LABEL_{place.upper()}" if has_label else "LABEL_OPTIONAL",
            oneof_index=oneofs.index(place) if place in oneofs else None,
        )
    return file


def class_of(file: FileDescriptorProto):
    pool = DescriptorPool()
    pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName("M"))


def plain(value) -> list:
    if isinstance(value, Message):
        return [{"n": value.n}]
    if isinstance(value, str | bytes | int | float):
        return [value.encode() if isinstance(value, str) else value]
    return [item for member in value for item in plain(member)]


def outcome(written: Fields, read: Fields, syntax: str) -> tuple[Verdict, bool]:
    """The verdict, and whether the shared fields keep their values in each combination of extremes."""
    old = file_of(written, syntax)
    new = file_of(read, syntax)
    verdict = compare(Types([new]), Types([old]), Direction.BACKWARD)
    writer = class_of(old)
    reader = class_of(new)
    choices = [
        (None, *([EXTREMES[kind]] if at == "repeated" else EXTREMES[kind])) for kind, at in written.values()
    ]
    for values in product(*choices):
        record = writer(**{f"f{number}": value for number, value in zip(written, values, strict=True)})
        if not record.IsInitialized():
            continue
        try:
            result = reader.FromString(record.SerializeToString())
        except DecodeError:
            return verdict, False
        expected = {
            field.number: plain(value) for field, value in record.ListFields() if field.number in read
        }
        found = {field.number: plain(value) for field, value in result.ListFields()}
        if found != expected or not result.IsInitialized():
            return verdict, False
    return verdict, True


def test_a_change_of_type_has_a_finding_exactly_if_values_change():
    for old, new in product(EXTREMES, repeat=2):
        # proto2 drops unknown numbers of an enum, and proto3 checks UTF-8.
        syntax = "proto2" if new == "enum" else "proto3"
        verdict, is_intact = outcome({1: (old, "optional")}, {1: (new, "optional")}, syntax)
        assert (verdict == Verdict()) == is_intact, (old, new)


def test_a_move_between_oneofs_that_loses_values_is_refused():
    for places in product(("optional", "x", "y"), repeat=4):
        old, new = ({1: ("bool", first), 2: ("bool", second)} for first, second in (places[:2], places[2:]))
        verdict, is_intact = outcome(old, new, "proto3")
        assert is_intact or verdict.refusals, places


@settings(max_examples=scaled(300), deadline=None)
@given(
    st.dictionaries(st.integers(1, 4), st.tuples(KINDS, PLACES)),
    st.sampled_from(["proto2", "proto3"]),
    st.data(),
)
def test_a_change_without_findings_keeps_all_values(old, syntax, data):
    new = dict(old)
    for number in data.draw(st.lists(st.integers(1, 4), min_size=1, max_size=2)):
        kind, place = new.pop(number, ("string", "optional"))
        if field := data.draw(
            st.tuples(st.just(kind), PLACES) | st.tuples(KINDS, st.just(place)) | st.none()
        ):
            new[number] = field
    verdict, is_intact = outcome(old, new, syntax)
    assert is_intact or verdict != Verdict()
