"""An Iceberg table's folder in a store. All reads and writes of a table's files pass through here.

Each file has a companion object with a CRC-32C for each of its blocks, so any range can be verified by
itself. Parquet's own page checksums are not enough: they leave out the footer, and most readers ignore them.
Without a companion, as for a file from before 0.14.0, only the size is checked, and the log says so.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from crc32c import crc32c

from kafkawire.aliases import Buffer
from kafkawire.private.iceberg import TABLES_FOLDER, TableFileName
from kraft.process.events import Events
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import DamagedObjectError, MissingObjectError

BLOCK_BYTES: Final = 64 << 10
MAX_CACHED_FILES: Final = 1000
_CHECKSUM_BYTES: Final = 4
_CHECKSUMS_PREFIX: Final = "checksums/"
_CHECKSUMS_SUFFIX: Final = ".crc32c"

ChecksumCache = dict[str, bytes]
"""The checksums of the files that were read last, by object name."""


class TableFolder:
    """Names are relative to the folder. Each coroutine raises BucketError."""

    def __init__(self, store: ObjectStore, folder: str, cache: ChecksumCache | None = None) -> None:
        self._store = store
        self._prefix = f"{TABLES_FOLDER}/{folder}"
        self._cache = {} if cache is None else cache

    def object_name(self, name: str) -> str:
        """The name of a file in the store."""
        return f"{self._prefix}/{name}"

    async def put(self, name: str, data: Buffer) -> None:
        """Store a file after its checksums, so that no new file is without them."""
        await self._store.put(self._checksums_name(name), await asyncio.to_thread(_checksums_of, data))
        await self._store.put(self.object_name(name), data)

    async def get(self, name: str, position: int = 0, size: int | None = None) -> bytes:
        """A verified range of a file. The range ends with the file at the latest."""
        parsed = TableFileName.parse(name)
        object_name = self.object_name(name)
        if parsed is None:
            raise MissingObjectError("the table has no file of this name")
        end = parsed.size if size is None else min(parsed.size, position + size)
        if not 0 <= position < end:
            return b""
        first_block = position // BLOCK_BYTES
        end_block = (end - 1) // BLOCK_BYTES + 1
        start = first_block * BLOCK_BYTES
        length = min(parsed.size, end_block * BLOCK_BYTES) - start
        data = await self._store.get(object_name, start, length)
        if len(data) < length:
            raise DamagedObjectError(f"{object_name} is shorter than it was written")
        stored = await self.checksums(name)
        expected = stored[first_block * _CHECKSUM_BYTES : end_block * _CHECKSUM_BYTES]
        if stored and _checksums_of(data) != expected:
            self._cache.pop(object_name, None)  # the damage may be in the checksums
            raise DamagedObjectError(f"{object_name} is damaged: the checksum is wrong")
        return bytes(memoryview(data)[position - start : end - start])

    async def get_if_verified(self, name: str, position: int, size: int) -> bytes | None:
        """As `get`, with None for a file without checksums."""
        if self._cache.get(self.object_name(name)) == b"":  # an operator may have put the checksums back
            del self._cache[self.object_name(name)]
        data = await self.get(name, position, size)
        return data if await self.checksums(name) else None

    async def checksums(self, name: str) -> bytes:
        """The stored checksums of a file. Empty if the file has none."""
        key = self.object_name(name)
        if key not in self._cache:
            try:
                self._cache[key] = bytes(await self._store.get(self._checksums_name(name)))
            except MissingObjectError:
                self._cache[key] = b""
            if not self._cache[key]:
                Events("iceberg").warning("iceberg.checksums_missing", file=key)
        found = self._cache[key]
        if len(self._cache) > MAX_CACHED_FILES:
            del self._cache[next(iter(self._cache))]
        return found

    async def complete_files(self) -> set[str]:
        """The files that a listing shows with their full size."""
        found = set()
        for part in ("data", "metadata"):
            async for stored in self._store.list(self.object_name(part)):
                name = stored.name.removeprefix(f"{self._prefix}/")
                if (parsed := TableFileName.parse(name)) and parsed.size == stored.size:
                    found.add(name)
        return found

    async def objects(self) -> AsyncIterator[tuple[str, str]]:
        """Each object's name in the store, with the file that it is, or whose checksums it has."""
        async for stored in self._store.list(self._prefix):
            name = stored.name.removeprefix(f"{self._prefix}/")
            yield stored.name, name.removeprefix(_CHECKSUMS_PREFIX).removesuffix(_CHECKSUMS_SUFFIX)

    def _checksums_name(self, name: str) -> str:
        return self.object_name(f"{_CHECKSUMS_PREFIX}{name}{_CHECKSUMS_SUFFIX}")


def _checksums_of(data: Buffer) -> bytes:
    blocks = (memoryview(data)[start : start + BLOCK_BYTES] for start in range(0, len(data), BLOCK_BYTES))
    return b"".join(crc32c(block).to_bytes(_CHECKSUM_BYTES) for block in blocks)
