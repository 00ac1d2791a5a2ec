"""An object store in memory."""

from collections.abc import AsyncIterator, Sequence

from kafkawire.aliases import Buffer
from kraft.server.object_store.store import StoredObject
from logstore.invariants import violated
from logstore.remote.extents import MissingObjectError


class MemoryStore:
    """See `ObjectStore`. `requests` has the verb and the name of each request."""

    def __init__(self, url: str = "s3://logs/shop") -> None:
        self.url = url
        self.objects: dict[str, bytes] = {}
        self.requests: list[tuple[str, str]] = []

    async def put(self, name: str, data: Buffer) -> None:
        """See `ObjectStore`."""
        self.requests.append(("put", name))
        if self.objects.setdefault(name, content := bytes(data)) != content:
            violated("an object is never overwritten", name=name)

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        """See `ObjectStore`."""
        self.requests.append(("get", name))
        if name not in self.objects:
            raise MissingObjectError(f"{name} is missing in {self.url}")
        return self.objects[name][position : None if size is None else position + size]

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """See `ObjectStore`."""
        self.requests.append(("list", folder))
        for name, content in reversed(tuple(self.objects.items())):
            if name.startswith(f"{folder}/"):
                yield StoredObject(name, len(content))

    async def delete(self, names: Sequence[str]) -> None:
        """See `ObjectStore`."""
        self.requests.append(("delete", ""))
        for name in names:
            self.objects.pop(name, None)
