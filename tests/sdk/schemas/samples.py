"""Types for the tests of schemas, and the calls that a topic makes to a serializer."""

import enum
import tempfile
import uuid
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time
from decimal import Decimal
from importlib import resources
from pathlib import Path
from typing import Literal

import msgspec
import pydantic
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc


@dataclass
class Order:
    id: str
    cents: int


class State(enum.Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Everything:
    orders: list[Order]
    at: datetime = datetime(2026, 1, 2, 3, 4, 5, 678901, UTC)
    day: date = date(2026, 1, 2)
    hour: time = time(3, 4)
    token: uuid.UUID = field(default_factory=uuid.uuid4)
    price: Decimal = Decimal("1.10")
    blob: bytes = b"\xff"
    state: State = State.OPEN
    earlier: State | None = State.PAID
    size: Literal["s", "x-l"] = "s"
    weights: dict[str, float] = field(default_factory=dict)
    tags: frozenset[str] = frozenset("ab")
    flags: tuple[bool, ...] = ()
    parent: Everything | None = None


class Struct(msgspec.Struct, rename="camel", omit_defaults=True):
    first_order: Order
    note: str | int | None = None


class Model(pydantic.BaseModel):
    count: int = pydantic.Field(gt=0, alias="n")
    state: State = State.OPEN
    children: list[Model] = []


PROTO_FILES = {
    "shop/money.proto": """
        syntax = "proto2";
        package shop;
        message Money {
          required int64 cents = 1;
          optional string currency = 2 [default = "E\\"UR"];
          repeated int32 parts = 3 [packed = true];
          extensions 100 to 199;
        }
    """,
    "shop/basket.proto": """
        syntax = "proto3";
        package shop;
        import "google/protobuf/timestamp.proto";
        import "shop/money.proto";
        option java_package = "example.shop";
        option optimize_for = SPEED;
        message First { string id = 1; }
        message Basket {
          message Gift {}
          message Line { string sku = 1 [json_name = "SKU"]; }
          enum Kind { option allow_alias = true; PLAIN = 0; USUAL = 0; reserved 5; }
          map<string, Money> prices = 1;
          repeated Line lines = 2;
          oneof payment { string card_number = 3; Money cash = 4; }
          optional Kind kind = 5;
          google.protobuf.Timestamp at = 6 [deprecated = true];
          reserved 8, 10 to 12;
          reserved "old";
        }
    """,
}


def compiled(files: dict[str, str]):
    """The descriptors that protoc makes of the files and of their imports."""
    with tempfile.TemporaryDirectory() as folder:
        for name, text in files.items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_text(text)
        includes = [f"-I{folder}", f"-I{resources.files('grpc_tools') / '_proto'}"]
        assert protoc.main(["protoc", *includes, "--include_imports", f"-o{folder}/set", *files]) == 0
        return list(FileDescriptorSet.FromString(Path(folder, "set").read_bytes()).file)


def message_class(name: str, files: dict[str, str] = PROTO_FILES):
    pool = descriptor_pool.DescriptorPool()
    for file in compiled(files):
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


async def written(serializer, value, topic: str = "") -> bytes:
    bound = serializer.bind(topic or uuid.uuid4().hex, is_key=False)
    await bound.prepare_encoding()
    return bound.encode(value)


async def read(serializer, data: bytes):
    await serializer.prepare_decoding([data])
    return serializer.decode(data)
