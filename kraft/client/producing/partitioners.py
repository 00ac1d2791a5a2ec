"""The hashes by which Kafka's clients map a key to a partition."""

import zlib
from enum import StrEnum
from typing import Final

from kraft.client.producing.partitioning import partition_for_key

_FNV_BASIS: Final = 0x811C9DC5
_FNV_PRIME: Final = 0x01000193


class Partitioner(StrEnum):
    """The default of Java (murmur2), of librdkafka (crc32), and of Sarama (fnv1a)."""

    MURMUR2 = "murmur2"
    CRC32 = "crc32"
    FNV1A = "fnv1a"

    def partition_of(self, key: bytes, partitions: int) -> int:
        """The partition, 0 to `partitions` - 1, of all records with this key."""
        match self:
            case Partitioner.MURMUR2:
                return partition_for_key(key, partitions)
            case Partitioner.CRC32:
                return zlib.crc32(key) % partitions
            case Partitioner.FNV1A:
                value = _FNV_BASIS
                for byte in key:
                    value = (value ^ byte) * _FNV_PRIME & 0xFFFFFFFF
                return min(value, 2**32 - value) % partitions  # the absolute value as a signed number
