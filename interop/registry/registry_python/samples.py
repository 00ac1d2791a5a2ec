"""An order that refers to its customer, in each format."""

import json
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

ORDER = {"customer": {"name": "Zoë Adams"}}
CUSTOMER_NAMES = {"AVRO": "shop.Customer", "JSON": "customer.json"}


def record(title: str, **fields: object) -> str:
    """An Avro record."""
    listed = [{"name": name, "type": kind} for name, kind in fields.items()]
    return json.dumps({"type": "record", "name": title, "namespace": "shop", "fields": listed})


CUSTOMERS = {
    "AVRO": record("Customer", name="string"),
    "JSON": json.dumps({"type": "object", "properties": {"name": {"type": "string"}}}),
}
ORDERS = {
    "AVRO": record("Order", customer="shop.Customer"),
    "JSON": json.dumps({"title": "Order", "properties": {"customer": {"$ref": "customer.json"}}}),
}
_FILES = (
    """name: "shop/customer.proto"
    message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING } }""",
    """name: "shop/order.proto" dependency: "shop/customer.proto"
    message_type { name: "Other" }
    message_type {
      name: "Order" field { name: "customer" number: 1 type: TYPE_MESSAGE type_name: ".shop.Customer" }
    }""",
)


def order_class() -> Any:
    """The class that protoc would generate. The message is the second of its file."""
    pool = descriptor_pool.DescriptorPool()
    for text in _FILES:
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto(syntax="proto3", package="shop")))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
