"""Maps keys to the same partitions as Kafka's Java client."""

from kafkawire.kernels import murmur


def murmur2(data: bytes) -> int:
    """MurmurHash2 of `data` as an unsigned 32-bit number."""
    return murmur.murmur2(data)


def partition_for_key(key: bytes, partitions: int) -> int:
    """The partition, 0 to `partitions` - 1, of all records with this key."""
    return murmur.partition_for_key(key, partitions)
