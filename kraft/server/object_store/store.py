"""The port to an object store. Names are relative to the store's URL, and every failure is a BucketError."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from kafkawire.aliases import Buffer
from logstore.remote.extents import BucketError


class StoredObject(NamedTuple):
    """An entry of a listing."""

    name: str
    size: int


class ObjectStore(Protocol):
    """One prefix of a bucket. Each call ends within a bounded time."""

    url: str

    async def put(self, name: str, data: Buffer) -> None:
        """Store an object durably, and confirm its bytes. A failed put may take effect, now or later."""

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        """An object or a range, which is short or empty past the object's end.

        Raises MissingObjectError, or UnreadableObjectError if the store refuses to return the object.
        """

    def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """The objects below `folder`, in any order."""

    async def delete(self, names: Sequence[str]) -> None:
        """Delete objects, in any order. A missing object is no error."""


OpenStore = Callable[[str, Mapping[str, str]], Awaitable[ObjectStore]]
"""Opens a URL without a request. The mapping has the node's `object.storage.*` keys that are set."""


def check_name(name: str) -> None:
    """Raise BucketError for a name that could leave the prefix. Names come from catalogs, which are input."""
    if not name.isprintable() or not {"", ".", ".."}.isdisjoint(name.split("/")):
        raise BucketError(f"{name[:100]!r} is not the name of an object")
