"""The call that carries a request of the schema registry's REST API over the Kafka port."""

from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import PrivateCall

MAX_BODY_BYTES: Final = 2 << 20


class RegistryRequest(msgspec.Struct, frozen=True):
    """An HTTP request. `target` is the percent-encoded path with its query, as in `/subjects?limit=9`."""

    method: str
    target: str
    body: bytes = b""


class RegistryResponse(msgspec.Struct, frozen=True):
    """An HTTP response. `warnings` name changes of a schema that are allowed, but alter values."""

    status: int
    body: bytes
    warnings: tuple[str, ...] = ()


ASK_REGISTRY: Final = PrivateCall(
    "registry.request",
    RegistryRequest,
    RegistryResponse,
    AclOperation.DESCRIBE,
    changes=False,
    is_checked_by_handler=True,
    max_argument_bytes=2 * MAX_BODY_BYTES,
)
"""Any broker answers. The registry itself checks and audits. A client must not repeat a DELETE."""
