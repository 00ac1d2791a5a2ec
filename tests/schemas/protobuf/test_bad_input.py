"""A bad Protobuf schema gets one short line, and touches no file of its choice."""

import base64
import tempfile

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from kraft.schemas.parsing import parse
from kraft.schemas.protobuf import protoc
from kraft.schemas.schema import InvalidSchemaError, MissingExtraError, SchemaType

pytestmark = pytest.mark.cluster

OPTION = """import "google/protobuf/descriptor.proto"; message A { optional A a = 1; }
extend google.protobuf.FileOptions { optional A a = 5000; } option (a)"""
MANY_FIELDS = "".join(f"optional A a{n} = {n};" for n in range(1, 2100))


def descriptor(**fields) -> str:
    return base64.b64encode(FileDescriptorProto(**fields).SerializeToString()).decode()


def refusal(text: str, referenced: dict[str, str]) -> str:
    with pytest.raises(InvalidSchemaError) as caught:
        parse(SchemaType.PROTOBUF, text, referenced)
    (line,) = str(caught.value).splitlines()
    assert len(line) < 400
    return line


BAD = {
    "empty": (" ", "empty"),
    "malformed": ("message {{{ nonsense", ":1:9: Expected message name"),
    "a word": ("nonsense", "expected .proto text"),
    "a number twice": ("message A { optional bool a = 1; optional bool b = 1; }", "already been used"),
    "a long name": (f"message A {{ optional {'B' * 100_000} a = 1; }}", "BBB"),
    "a missing reference": ('import "b.proto";', "b.proto"),
    "a surrogate": ("// \ud800", "surrogate"),
    "a null": ("message \0", "control char"),
    "open comments": ("/* " * 20_000, "comment"),
    "deep messages": ("message A {" * 50_000, "nested"),
    "deep options": (f"{OPTION} = {{ {'a <' * 100_000}{'>' * 100_000} }};", "protoc: "),
    "a deep option name": (f"{OPTION}{'.a /**/' * 100_000} = {{}};", "nested"),
    "large when normalized": (f"package {'p' * 500}; message A {{ {MANY_FIELDS} }}", "larger than"),
    "a false entry": ("message A { option map_entry = true; }", "key = 1"),
    "a group in a oneof": ("message A { oneof x { group G = 1 {} } }", "use a message"),
    "a descriptor with code for a name": (
        descriptor(message_type=[{"name": "A {} message B"}]),
        "protoc: Invalid symbol name",
    ),
    "a descriptor with an empty enum": (descriptor(enum_type=[{"name": "E"}]), "at least one value"),
}


@pytest.mark.parametrize("case", BAD)
def test_a_bad_schema_is_refused(case):
    text, reason = BAD[case]
    assert reason in refusal(text, {})


def test_circular_imports_are_refused():
    assert "recursively" in refusal('import "a";', {"a": 'import "b";', "b": 'import "a";'})


def test_a_path_is_neither_read_nor_written(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (outside := tmp_path / "outside.proto").write_text("message Outside {}")
    for name in (str(outside), "../../outside.proto", "confluent/../../../outside.proto", "outside.proto"):
        assert "outside.proto" in refusal(f'import "{name}";', {})
        assert "outside.proto" in refusal(descriptor(dependency=[name]), {})
    for name in (
        str(outside),
        "../../outside.proto",
        "a/../../../new",
        "",
        ".",
        "a\0",
        "\ud800",
        "a/" * 5000,
    ):
        for content in ("message B {}", descriptor(package="b")):
            assert "import" in refusal("message A {}", {name: content})
    assert "cannot pass" in refusal("message A {}", {"a": "", "a/b": ""})
    assert list(tmp_path.iterdir()) == [outside]
    assert outside.read_text() == "message Outside {}"


@pytest.mark.parametrize(
    ("limit", "value", "reason"),
    [
        ("MAX_OUTPUT_BYTES", 10_000, "too large"),
        ("MAX_MEMORY_BYTES", 1, "protoc"),
        ("MAX_SECONDS", 0, "protoc"),
    ],
)
def test_the_compiler_has_limits(monkeypatch, limit, value, reason):
    monkeypatch.setattr(protoc, limit, value)
    assert reason in refusal('syntax = "proto3";' + "".join(f"message M{n} {{}}" for n in range(20_000)), {})


def test_a_missing_compiler_names_the_extra(monkeypatch):
    monkeypatch.setattr(protoc, "find_spec", lambda name: None)
    monkeypatch.setenv("PATH", "")
    with pytest.raises(MissingExtraError, match="extra `registry`"):
        parse(SchemaType.PROTOBUF, "message A {}", {})
