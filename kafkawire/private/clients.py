"""The calls that list the clients which a broker does not support, holds back or refuses."""

from enum import Enum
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


class Hindrance(Enum):
    """The reason why a broker holds back or refuses a client."""

    QUOTA = "quota"
    LOGIN = "login"
    DENIAL = "denial"
    REPLICAS = "replicas"


class HinderedClient(msgspec.Struct, frozen=True):
    """A client that a broker has held back or refused a moment ago. An unknown part is empty.

    | cause | `subject` | `detail` |
    | --- | --- | --- |
    | QUOTA | the quota, such as `producer_byte_rate=100` | the entity that has the quota |
    | LOGIN | the mechanism | the listener |
    | DENIAL | the resource, such as `TOPIC orders` | the operation |
    | REPLICAS | the topic | |
    """

    cause: Hindrance
    host: str
    user: str = ""
    client_id: str = ""
    subject: str = ""
    detail: str = ""


LIST_HINDERED_CLIENTS: Final = PrivateCall(
    "clients.hindered", Nothing, list[HinderedClient], AclOperation.DESCRIBE, changes=False
)
