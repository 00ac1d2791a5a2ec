"""Leader addresses in Produce and Fetch responses, for clients with stale metadata (KIP-951)."""

from collections.abc import Sequence
from struct import Struct
from typing import NamedTuple

from kafkawire.codec.primitives import compact_nullable, compact_string
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.varints import unsigned

_INT32 = Struct(">i")


class NodeEndpoint(NamedTuple):
    """The address of a leader named in a result."""

    node_id: int
    host: str
    port: int
    rack: str | None


def encode_endpoints(endpoints: Sequence[NodeEndpoint]) -> bytes:
    """Encode a response's tagged fields, with the endpoints as tag 0."""
    field = endpoint_array(endpoints)
    return b"\x01\x00" + unsigned(len(field)) + field


def endpoint_array(endpoints: Sequence[NodeEndpoint]) -> bytes:
    """Encode the endpoints as a compact array."""
    parts = [unsigned(len(endpoints) + 1)]
    for node_id, host, port, rack in endpoints:
        parts += (
            _INT32.pack(node_id),
            compact_string(host),
            _INT32.pack(port),
            compact_nullable(rack),
            b"\0",
        )
    return b"".join(parts)


def read_endpoints(field: FieldReader | None) -> list[NodeEndpoint]:
    """Decode the endpoints in the tagged field; empty if the field is absent."""
    endpoints: list[NodeEndpoint] = []
    if field is not None:
        for _ in field.items():
            endpoints.append(
                NodeEndpoint(field.int32(), field.string(), field.int32(), field.nullable_string())
            )
            field.tags()
    return endpoints
