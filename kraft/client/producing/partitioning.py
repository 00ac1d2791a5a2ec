"""Maps keys to the same partitions as Kafka's Java client."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from struct import unpack, unpack_from

_MASK = 0xFFFFFFFF
_MULTIPLIER = 0x5BD1E995
_SEED = 0x9747B28C


def murmur2(data: bytes) -> int:
    """MurmurHash2 of `data` as an unsigned 32-bit number (`org.apache.kafka.common.utils.Utils.murmur2`)."""
    length = len(data)
    rest = int.from_bytes(data[length & ~3 :], "little")
    return _mix(unpack_from(f"<{length >> 2}I", data), rest, length, 1)


def _murmur2_many(keys: Sequence[bytes]) -> Sequence[int]:
    """Hash keys of equal length together: each key has 64 bits of one long integer."""
    count, length, joined = len(keys), len(keys[0]), b"".join(keys)

    def words_at(start: int) -> int:
        slots = bytearray(8 * count)
        for index in range(min(4, length - start)):
            slots[index::8] = joined[start + index :: length]
        return int.from_bytes(slots, "little")

    whole = length & ~3
    ones = int.from_bytes((1).to_bytes(8, "little") * count, "little")
    hashes = _mix(map(words_at, range(0, whole, 4)), words_at(whole), length, ones)
    return unpack(f"<{count}Q", hashes.to_bytes(8 * count, "little"))


def _mix(words: Iterable[int], rest: int, length: int, ones: int) -> int:
    """The rounds of MurmurHash2. `ones` has a 1 in each 64-bit slot that holds a key's word."""
    mask = _MASK * ones
    value = (_SEED ^ length) * ones
    for word in words:
        mixed = word * _MULTIPLIER & mask
        value = (value * _MULTIPLIER ^ (mixed ^ mixed >> 24 & mask) * _MULTIPLIER) & mask
    if length & 3:
        value = (value ^ rest) * _MULTIPLIER & mask
    value = (value ^ value >> 13 & mask) * _MULTIPLIER & mask
    return value ^ value >> 15 & mask


def partition_for_key(key: bytes, partitions: int) -> int:
    """The partition, 0 to `partitions` - 1, of all records with this key."""
    return (murmur2(key) & 0x7FFFFFFF) % partitions if partitions != 1 else 0


def partitions_for_keys(keys: Iterable[bytes], partitions: int) -> dict[bytes, int]:
    """`partition_for_key` of many keys, at a fraction of the cost."""
    found: dict[bytes, int] = {}
    for _, group in groupby(sorted(set(keys), key=len), len):
        alike = list(group)
        found.update(zip(alike, [(h & 0x7FFFFFFF) % partitions for h in _murmur2_many(alike)], strict=True))
    return found
