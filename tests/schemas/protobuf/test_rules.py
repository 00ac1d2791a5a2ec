"""Each rule of Protobuf's compatibility, with a change that follows its remedy."""

import pytest

from kraft.schemas.protobuf import compatibility
from kraft.schemas.protobuf.compatibility import compare
from kraft.schemas.protobuf.fields import Types
from kraft.schemas.protobuf.schema import ProtobufSchema
from kraft.schemas.schema import Direction, Verdict
from tests.sdk.schemas.samples import compiled

BACKWARD, FORWARD = Direction
A = "int32 a = 1;"
B = "int32 b = 2;"
ONE = f"oneof x {{ {A} }}"
BOTH = f"oneof x {{ {A} {B} }}"


def verdict(old: str, new: str, direction: Direction = BACKWARD) -> Verdict:
    """Compare two bodies of the message M."""
    syntax = 'syntax = "proto2";' if "required" in old + new or "default" in new else 'syntax = "proto3";'
    head = 'edition = "2023";' if "features" in old + new else syntax
    head += "package p; message P {} message Q {} enum E { Z = 0; }"
    before, after = (Types(compiled({"a.proto": f"{head} message M {{ {body} }}"})) for body in (old, new))
    return compare(after, before, direction)


def with_enum(values: str) -> str:
    return f"F a = 1; enum F {{ N = 0; {values} }}"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (A, f"{A} {B} message N {{}}"),
        (A, ""),
        (A, "int32 renamed = 1;"),
        (A, f"optional {A}"),
        (A, "int64 a = 1;"),
        ("", BOTH),
        (A, BOTH),
        (ONE, BOTH),
        (BOTH, BOTH.replace("x", "y")),
        (BOTH, ""),
        (BOTH, ONE + B),
        (BOTH, f"{ONE} oneof y {{ {B} }}"),
        ("E a = 1;", A),
        ("string a = 1;", "repeated bytes a = 1;"),
        ("map<string, P> a = 1;", ""),
        ("map<string, P> a = 1;", "map<string, P> renamed = 1;"),
        (with_enum("X = 1;"), with_enum("RENAMED = 1; Y = 2;")),
    ],
)
def test_a_harmless_change_passes(old, new):
    assert verdict(old, new) == verdict(new, old, FORWARD) == Verdict()


@pytest.mark.parametrize(
    ("old", "new", "rule"),
    [
        *(
            (f"{old} a = 1;", f"{new} a = 1;", "FIELD_TYPE_NARROWED")
            for old, new in zip(
                ("int64", "int32", "uint32", "int32", "sint64", "bytes", "fixed32", "sfixed64"),
                ("int32", "uint64", "bool", "E", "sint32", "string", "sfixed32", "fixed64"),
                strict=True,
            )
        ),
        ("repeated P a = 1;", "P a = 1;", "REPEATED_FIELD_READ_AS_SINGULAR"),
        (A, "int32 a = 2;", "FIELD_RENUMBERED"),
        (f"optional {A}", "optional int32 a = 1 [default = 7];", "FIELD_DEFAULT_CHANGED"),
        (with_enum("X = 1;"), with_enum("X = 2;"), "ENUM_VALUE_RENUMBERED"),
        (with_enum("X = 1;"), with_enum(""), "ENUM_VALUE_UNKNOWN"),
    ],
)
def test_a_change_of_values_passes_with_a_warning(old, new, rule):
    found = verdict(old, new)
    assert not found.refusals
    assert [(warning.field, warning.rule) for warning in found.warnings] == [("M.a", rule)]


REFUSED = [
    # The old and the new body, the place and rule, words of the remedy, and the body that follows the remedy.
    (
        "message N { message O {} }",
        A,
        "N MESSAGE_REMOVED",
        "Keep the message",
        f"{A} message N {{ message O {{}} }}",
    ),
    (A, "P a = 1;", "a FIELD_KIND_CHANGED", "type int32, and add", f"{A} P b = 2;"),
    (A, "sint32 a = 1;", "a FIELD_SCALAR_KIND_CHANGED", "type int32, and add", f"{A} sint32 b = 2;"),
    ("P a = 1;", "Q a = 1;", "a FIELD_NAMED_TYPE_CHANGED", "type p.P, and add", "P a = 1; Q b = 2;"),
    (
        "P a = 1;",
        "P a = 1 [features.message_encoding = DELIMITED];",
        "a FIELD_KIND_CHANGED",
        "p.P",
        "P a = 1;",
    ),
    (
        "map<bool, P> a = 1;",
        "map<bool, E> a = 1;",
        "a.value FIELD_KIND_CHANGED",
        "p.P",
        "map<bool, P> a = 1;",
    ),
    (A, "repeated int64 a = 1;", "a FIELD_NUMERIC_LABEL_CHANGED", "singular", "int64 a = 1;"),
    ("", f"required {A}", "a REQUIRED_FIELD_ADDED", "optional", f"optional {A}"),
    ("", "int32 a = 1 [features.field_presence = LEGACY_REQUIRED];", "a REQUIRED_FIELD_ADDED", "optional", A),
    ("optional P a = 1;", "required P a = 1;", "a REQUIRED_FIELD_ADDED", "singular", "optional P a = 1;"),
    (f"required {A}", f"optional {B}", "a REQUIRED_FIELD_REMOVED", "Keep", f"required {A} optional {B}"),
    (BOTH, ONE, "b ONEOF_FIELD_REMOVED", "in that oneof", BOTH),
    (BOTH, ONE.replace("x", "y"), "b ONEOF_FIELD_REMOVED", "in that oneof", BOTH),
    (A + B, BOTH, "b MULTIPLE_FIELDS_MOVED_TO_ONEOF", "outside", ONE + B),
    (ONE + B, BOTH, "b FIELD_MOVED_TO_EXISTING_ONEOF", "outside", ONE + B),
]
REFUSED_FORWARD = [
    (ONE, BOTH, "b ONEOF_FIELD_REMOVED", "outside", ONE + B),
    (BOTH, A + B, "b MULTIPLE_FIELDS_MOVED_TO_ONEOF", "in that oneof", BOTH),
    ("", f"required {A}", "a REQUIRED_FIELD_REMOVED", "optional", f"optional {A}"),
    (A, "float a = 1;", "a FIELD_SCALAR_KIND_CHANGED", "type int32, and add", f"{A} float b = 2;"),
]


@pytest.mark.parametrize(
    ("direction", "old", "new", "expected", "remedy", "mended"),
    [(BACKWARD, *case) for case in REFUSED] + [(FORWARD, *case) for case in REFUSED_FORWARD],
)
def test_a_refusal_names_a_change_that_passes(direction, old, new, expected, remedy, mended):
    (finding,) = verdict(old, new, direction).refusals
    assert f"{finding.field} {finding.rule}" == f"M.{expected}"
    assert remedy in finding.remedy
    assert verdict(old, mended, direction) == Verdict()


def test_an_imported_message_may_move_to_another_package():
    def using(package: str, kind: str) -> Types:
        imported = f"package {package}; message N {{ optional {kind} a = 1; }}"
        main = f'import "n.proto"; message M {{ optional {package}.N n = 1; }}'
        return Types(compiled({"n.proto": imported, "m.proto": main}))

    assert compare(using("v2", "bool"), using("v1", "bool"), BACKWARD) == Verdict()
    assert compare(using("v2", "float"), using("v1", "bool"), BACKWARD).refusals


def test_findings_have_a_limit(monkeypatch):
    monkeypatch.setattr(compatibility, "MAX_FINDINGS", 1)
    assert len(verdict(A + B, "P a = 1; P b = 2;").refusals) == 1
    assert len(verdict(A + B, "bool a = 1; bool b = 2;").warnings) == 1


@pytest.mark.cluster
def test_packages_and_references_count():
    def using(kind: str) -> ProtobufSchema:
        imported = f"package q; message N {{ optional N next = 1; optional {kind} a = 2; }}"
        return ProtobufSchema('import "n"; message M { optional q.N n = 1; }', {"n": imported})

    old = ProtobufSchema("message M {}", {})
    referring = using("bool")
    (moved,) = ProtobufSchema("package p; message M {}", {}).check(old, BACKWARD).refusals
    assert (moved.rule, moved.remedy) == ("PACKAGE_CHANGED", "Remove the package declaration.")
    (added,) = ProtobufSchema("message M {} message N {}", {}).check(old, FORWARD).refusals
    assert added.remedy == "Declare the message in a referenced schema."
    assert referring.check(old, FORWARD) == Verdict()
    assert [refusal.field for refusal in using("float").check(referring, BACKWARD).refusals] == ["q.N.a"]
