"""The vocabulary in which `kafkawire.protocol` declares messages.

A message is one struct for all versions. Its fields stand in wire order and state their versions:

    class Broker(Message):
        node_id: Int32 = 0
        rack: Annotated[str | None, Since(1)] = None

A field that a version lacks is not encoded, and has its default after decoding. `| None` makes a string,
bytes, a list or a struct nullable. The zero UUID is None.
"""

from collections.abc import Set as AbstractSet
from typing import Annotated, Final

import msgspec

LAST_VERSION: Final = 2**15 - 1


class Message(msgspec.Struct, gc=False):
    """A request, a response, or a struct nested in either.

    Some APIs have moved information to other fields. Their messages override the two methods, so that callers
    only deal with the newest fields. Messages have no cycles, so the garbage collector skips them.
    """

    def after_decoding(self, version: int) -> None:
        """Fill the newest fields from the fields of `version`."""

    def before_encoding(self, version: int) -> None:
        """Fill the fields of `version` from the newest fields."""


class Encoded:
    """A mixin for an array's struct that is encoded already. Encoders copy `data`, and ignore the fields."""

    __slots__ = ()
    data: bytes


class Since(msgspec.Struct, frozen=True):
    """The first version that has a field."""

    version: int


class Until(msgspec.Struct, frozen=True):
    """The last version that has a field."""

    version: int


class NullableSince(msgspec.Struct, frozen=True):
    """The first version that allows null. Earlier versions encode None as an empty value."""

    version: int


class Tag(msgspec.Struct, frozen=True):
    """The number of a tagged field (KIP-482). A tagged field is omitted while it has its default."""

    number: int


class Fixed(msgspec.Struct, frozen=True):
    """A value of fixed size. `code` is its format character in the `struct` module."""

    code: str


NEVER_NULL: Final = NullableSince(LAST_VERSION)

Int8 = Annotated[int, Fixed("b")]
Int16 = Annotated[int, Fixed("h")]
UInt16 = Annotated[int, Fixed("H")]
Int32 = Annotated[int, Fixed("i")]
Int64 = Annotated[int, Fixed("q")]

Operations = AbstractSet[int] | None
"""Authorized operations, sent as the bits of an int32. None means that they were not requested."""
