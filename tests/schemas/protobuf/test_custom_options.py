"""A stored schema works without the custom options that protoc refuses."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kraft.schemas.parsing import parse
from kraft.schemas.protobuf.custom_options import without_custom_options
from kraft.schemas.schema import Direction, InvalidSchemaError, SchemaType, Verdict
from kraft.schemas.writing import value_writer
from tests.example_counts import scaled

CUSTOM = [
    "(a.b) = true",
    '(.a).b = "],;("',
    "(r) = { s: [ { min: 1 }, { max: 3 } ]; [x.y]: 1 }",
    "(a) = [1, 2]",
]
OTHERS = ["deprecated = true", 'json_name = "(a)"', '(confluent.field_meta).tags = ["a", "b"]']


@settings(max_examples=scaled(100))
@given(st.lists(st.sampled_from(CUSTOM + OTHERS), max_size=4))
def test_only_the_custom_options_are_removed(options):
    def file(options):
        brackets = f"[{', '.join(options)}]" if options else ""
        statements = "".join(f"option {option};\n" for option in options)
        return f"message M {{ {statements} string option = 1 {brackets}; /* option (a) = 1; */ }}"

    plain = without_custom_options(file(options))
    assert "".join(plain.split()) == "".join(file([option for option in options if option in OTHERS]).split())
    assert plain.count("\n") == len(options)


@pytest.mark.cluster
def test_a_stored_schema_and_its_users_are_checked_and_written():
    row = 'syntax = "proto3"; message Row { string name = 1 [(acme.secret) = true]; }'
    user = 'syntax = "proto3"; import "row.proto"; message User { Row row = 1; }'
    with pytest.raises(InvalidSchemaError, match=r"acme\.secret"):
        parse(SchemaType.PROTOBUF, row)
    stored = parse(SchemaType.PROTOBUF, row, is_stored=True)
    assert (stored.printed(), stored.check(stored, Direction.BACKWARD)) == (row, Verdict())
    assert value_writer(SchemaType.PROTOBUF, row, {})(b'{"name":"a"}') == b"\0\n\1a"
    assert parse(SchemaType.PROTOBUF, user, {"row.proto": row}).record_names() == ("User",)
