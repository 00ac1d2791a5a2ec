"""Translates between Protobuf and JSON without generated classes. Errors are ValueError."""

from base64 import b64encode
from typing import Any

import msgspec
from google.protobuf import json_format
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, EncodeError
from google.protobuf.message_factory import GetMessageClass

from kraft.schemas.documents import read_document
from kraft.schemas.protobuf.exact_values import exact_message


def write_message(pool: DescriptorPool, name: str, document: bytes) -> bytes:
    """Translate JSON to a bare message. Equal documents get equal bytes, as keys need."""
    message = GetMessageClass(pool.FindMessageTypeByName(name))()
    exact = exact_message(message.DESCRIPTOR, read_document(document), "$")
    try:
        json_format.ParseDict(exact, message, descriptor_pool=pool)
        return message.SerializeToString(deterministic=True)
    except (json_format.Error, EncodeError, TypeError, AttributeError, LookupError) as error:
        raise ValueError(" ".join(str(error).split()).rstrip(".")) from None


class _PartwisePrinter(json_format._Printer):  # type: ignore[name-defined,misc]
    """Shows a well-known type that has no JSON form by its fields, so that the rest of a message is shown.

    That concerns an Any of an unknown type, or a Timestamp after the year 9999. `MessageToDict` has no hook.
    """

    def _MessageToJsonObject(self, message: Any) -> Any:  # noqa: N802
        try:
            return super()._MessageToJsonObject(message)
        except TypeError, ValueError, DecodeError, json_format.Error:
            if message.DESCRIPTOR.full_name == "google.protobuf.Any":
                return {"@type": message.type_url, "value": b64encode(message.value).decode()}
            if message.DESCRIPTOR.file.package != "google.protobuf":
                raise
        return self._RegularMessageToJsonObject(message, {})


def read_message(pool: DescriptorPool, name: str, body: bytes, *, uses_json_names: bool = False) -> str:
    """Translate a bare message to JSON. A field's JSON name is by default in camel case."""
    printer = _PartwisePrinter(
        always_print_fields_with_no_presence=True,
        preserving_proto_field_name=not uses_json_names,
        descriptor_pool=pool,
    )
    try:
        message = GetMessageClass(pool.FindMessageTypeByName(name)).FromString(body)
        document = printer._MessageToJsonObject(message)
    except (DecodeError, json_format.Error) as error:
        raise ValueError(f"the bytes do not fit {name}") from error
    return msgspec.json.encode(document).decode()
