"""Byte ranges of objects, with their checksums.

Whatever refers to bytes in the bucket holds their checksum. So a catalog vouches for all that it reaches.
"""

from collections.abc import Callable, Generator

import msgspec
from crc32c import crc32c

from kafkawire.aliases import Buffer
from kafkawire.steps import run_to_end


class BucketError(Exception):
    """The bucket cannot be used as asked. The message is one line that names the cause, and no secret."""


class MissingObjectError(BucketError):
    """The bucket has no object of that name."""


class StoreFullError(BucketError):
    """The store has refused an object for lack of space."""


class DamagedObjectError(BucketError):
    """An object is too short, or differs from its checksum."""


class UnreadableObjectError(DamagedObjectError):
    """The store refuses to return an object, and waiting will not help: it is archived, for example."""


class Extent(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """`size` bytes at `position` of an object, and their CRC-32C."""

    object_name: str
    position: int
    size: int
    checksum: int

    def beginning(self, data: Buffer) -> Extent:
        """The extent of `data`, which are this extent's first bytes."""
        return Extent(self.object_name, self.position, len(data), crc32c(data))

    def verify(self, data: Buffer) -> None:
        """Raise DamagedObjectError unless `data` are the extent's bytes."""
        if len(data) != self.size:
            raise DamagedObjectError(
                f"{self.object_name} is truncated before byte {self.position + self.size}"
            )
        if crc32c(data) != self.checksum:
            raise DamagedObjectError(
                f"{self.object_name} is damaged: {self.size} bytes at {self.position} have a wrong checksum"
            )


type Reading[T] = Generator[Extent, Buffer, T]
"""Work that reads the bucket: it yields extents, and the caller sends their verified bytes."""

type AddExtent = Callable[[bytes], Extent]
"""Adds bytes to an object that is yet to be uploaded."""


def read_with[T](read: Callable[[Extent], Buffer], reading: Reading[T]) -> T:
    """Finish a reading in this thread. Raises as `read` does."""
    return run_to_end(reading, read)
