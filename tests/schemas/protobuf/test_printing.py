"""The printed, normalized and serialized forms of Protobuf schemas."""

import base64

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from kraft.schemas.protobuf.built_in import CONFLUENT_IMPORTS
from kraft.schemas.protobuf.proto_text import proto_text
from kraft.schemas.protobuf.schema import ProtobufSchema
from tests.sdk.schemas.samples import PROTO_FILES, compiled, message_class

pytestmark = pytest.mark.cluster

PROTO3 = """\
syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";
import public "confluent/type/decimal.proto";

option go_package = "shop/é";
option java_package = "option map_entry = true; {";

message Order {
  reserved 8;
  reserved 100 to max;
  reserved "old";

  option deprecated = true;

  map<string, Line> lines_by_sku = 2;
  optional google.protobuf.Timestamp at = 1 [
    deprecated = true,
    json_name = "AT"
  ];
  confluent.type.Decimal total = 3 [(confluent.field_meta) = {
    params: [
      {
        key: "scale",
        value: "2"
      }
    ],
    tags: [
      "PII"
    ]
  }];

  oneof payment {
    string card = 5;
    .shop.Empty cash = 4;
  }

  message Line {
    repeated Kind kinds = 1 [packed = false];
  }
}
message Empty {}
enum Kind {
  reserved 5 to 7;
  option allow_alias = true;
  PLAIN = 0;
  USUAL = 0 [deprecated = true];
  ODD = -1;
}

service Shop {
  rpc Place (stream Order) returns (Empty);
  rpc Watch (Empty) returns (stream Order.Line) {
    option idempotency_level = IDEMPOTENT;
  };
}
"""
PROTO2 = r"""syntax = "proto2";

import "google/protobuf/descriptor.proto";

message Old {
  required string text = 1 [default = "a\"\n\001\\"];
  optional bytes blob = 2 [default = "\377"];
  optional double weights = 3 [
    default = -inf,
    (.weights) = 2.5,
    (.weights) = 1e+30
  ];

  extensions 100 to max;

  extend Old {
    optional bool more = 100;
  }

  repeated group Part = 4 {
    optional Old old = 1 [(.sample) = {
      text: "x",
      blob: "\000\376",
      part: [
        {}
      ],
      [Old.more]: true
    }];
  }
  message Later {}
}

extend google.protobuf.FieldOptions {
  repeated double weights = 50001;
  optional Old sample = 50000;
}
"""
EDITION = """\
edition = "2023";

option features = {
  field_presence: IMPLICIT
};

message New {
  reserved old;

  int32 id = 1;
  map<string, string> tags = 2 [features = {
    utf8_validation: NONE
  }];
}
"""
EDITION_2024 = """\
edition = "2024";

import option "confluent/meta.proto";

export message New {
  int32 id = 1 [(confluent.field_meta) = {
    doc: "the key"
  }];

  export message Inner {}
  local enum Kind {
    KIND_UNKNOWN = 0;
  }
}
"""
BASKET = PROTO_FILES["shop/basket.proto"]
MONEY = {"shop/money.proto": PROTO_FILES["shop/money.proto"]}


def in_base64(file: FileDescriptorProto) -> str:
    return base64.b64encode(file.SerializeToString()).decode()


def descriptor_of(text: str) -> str:
    return in_base64(compiled(CONFLUENT_IMPORTS | {"a.proto": text})[-1])


def served(schema: ProtobufSchema) -> FileDescriptorProto:
    return FileDescriptorProto.FromString(base64.b64decode(schema.serialized()))


@pytest.mark.parametrize(
    "text",
    [PROTO3, PROTO2, EDITION, EDITION_2024],
    ids=["proto3", "proto2", "edition", "edition 2024"],
)
def test_every_form_of_a_file_is_the_same_schema(text):
    schema = ProtobufSchema("\ufeff" + text.replace("\n", " // {\r\n").replace("  ", "\t/* é */"), {})
    assert schema.printed() == text
    for form in (descriptor_of(text), schema.serialized(), schema.normalized()):
        other = ProtobufSchema(form, {})
        assert other.normalized() == schema.normalized()
        assert ProtobufSchema(other.printed(), {}).printed() == other.printed()


def test_normalizing_sorts_everything_but_messages_and_the_default_of_an_enum():
    def normalized(step: int, messages: int = 1, default: int = 1) -> str:
        head = ['import "google/type/date.proto";', 'import "google/protobuf/any.proto";']
        head += ['option go_package = "a";', 'option java_package = "b";']
        body = ["optional int32 a = 1;", "map<int32, B> b = 2;", "map<int32, B> c = 3;", "reserved 8;"]
        body += ["reserved 9;", "oneof x { bool d = 4; }", "oneof y { bool e = 5; }"]
        values = ["P = 1;", "Q = 2;"][::default] + ["R = 3;", "S = 4;"][::step]
        types = [f"message A {{ {' '.join(body[::step])} }}", "message B {}"][::messages]
        return ProtobufSchema(" ".join([*head[::step], *types, "enum E {", *values, "}"]), {}).normalized()

    assert normalized(1) == normalized(-1) not in (normalized(1, messages=-1), normalized(1, default=-1))


def test_a_nested_message_after_a_map_keeps_the_index_that_its_writer_uses():
    for form, names in (
        (PROTO3, ["Line", "LinesBySkuEntry"]),
        (descriptor_of(PROTO3), ["LinesBySkuEntry", "Line"]),
    ):
        schema = ProtobufSchema(form, {})
        nested = served(schema).message_type[0].nested_type
        assert [message.name for message in nested] == names
        assert nested[names.index("LinesBySkuEntry")].options.map_entry
        assert schema.record_names() == ("shop.Order", "shop.Order.Line", "shop.Empty")


def test_confluents_options_need_no_import_in_any_package():
    text = 'package io.confluent; message A { optional int32 a = 1 [(confluent.field_meta).doc = "x"]; }'
    schema = ProtobufSchema(text, {})
    assert '[(confluent.field_meta) = {\n    doc: "x"\n  }]' in schema.printed()
    assert "import" not in schema.printed()
    assert served(schema).dependency == ["confluent/meta.proto"]


def test_confluents_tags_may_be_a_list():
    text = "option (confluent.file_meta)@; message A { optional int32 a = 1 [(confluent.field_meta)@]; }"
    spellings = '.tags = [\n"PII", "a,b"\n]', ' = {tags: ["PII", "a,b"]}'
    assert len({ProtobufSchema(text.replace("@", spelling), {}).printed() for spelling in spellings}) == 1


def test_the_sdks_text_never_changes_and_is_the_same_schema_as_its_file():
    money, *_, basket = compiled(PROTO_FILES)
    assert proto_text(money) == (
        'syntax = "proto2";\npackage shop;\nmessage Money {\n  required int64 cents = 1;\n'
        '  optional string currency = 2 [default = "E\\"UR"];\n  repeated int32 parts = 3 [packed = true];\n'
        "  extensions 100 to 199;\n}\n"
    )
    expected = ProtobufSchema(BASKET, MONEY).normalized()
    assert ProtobufSchema(proto_text(basket), {money.name: in_base64(money)}).normalized() == expected
    assert ProtobufSchema(in_base64(basket), {money.name: proto_text(money)}).normalized() == expected


def test_confluents_deserializer_loads_the_serialized_form():
    client = SchemaRegistryClient.new_client({"url": "mock://"})
    ((name, money),) = MONEY.items()
    client.register_schema("money", Schema(ProtobufSchema(money, {}).serialized(), "PROTOBUF"))
    basket = Schema(
        ProtobufSchema(BASKET, MONEY).serialized(), "PROTOBUF", [SchemaReference(name, "money", 1)]
    )
    prefix = client.register_schema("t-value", basket).to_bytes(5)
    line = message_class("shop.Basket.Line")
    read = ProtobufDeserializer(line, schema_registry_client=client)
    assert read(prefix + b"\4\2\2\x0a\1a", SerializationContext("t", "value")) == line(sku="a")
