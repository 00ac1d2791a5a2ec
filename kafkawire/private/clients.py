"""The call that lists the clients which have asked a broker for something that it does not support."""

from typing import Final

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall


class UnsupportedClient(msgspec.Struct, frozen=True):
    """A client, its `request` with the version, and the `remedy` as a sentence."""

    client_id: str
    host: str
    request: str
    remedy: str


LIST_UNSUPPORTED_CLIENTS: Final = PrivateCall(
    "clients.unsupported", Nothing, list[UnsupportedClient], AclOperation.DESCRIBE, changes=False
)
