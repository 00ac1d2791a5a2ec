"""Maps keys to partitions by MurmurHash2. Source: `org.apache.kafka.common.utils.Utils.murmur2`."""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import i64

_MASK: Final = 0xFFFFFFFF
_MULTIPLIER: Final = 0x5BD1E995
"""Below 2**31, so that its product with 32 bits fits into an `i64`."""
_SEED: Final = 0x9747B28C


def murmur2(key: Any) -> i64:
    """The hash of any bytes-like key, as an unsigned 32-bit number."""
    data: bytes = key if type(key) is bytes else bytes(key)
    end: i64 = len(data)
    value: i64 = end ^ _SEED
    at: i64 = 0
    while at + 4 <= end:
        word: i64 = data[at] | data[at + 1] << 8 | data[at + 2] << 16 | data[at + 3] << 24
        word = word * _MULTIPLIER & _MASK
        value = (value * _MULTIPLIER ^ (word ^ word >> 24) * _MULTIPLIER) & _MASK
        at += 4
    if at < end:
        rest: i64 = 0
        while end > at:
            end -= 1
            rest = rest << 8 | data[end]
        value = (value ^ rest) * _MULTIPLIER & _MASK
    value = (value ^ value >> 13) * _MULTIPLIER & _MASK
    return value ^ value >> 15


def partition_for_key(key: Any, partitions: i64) -> i64:
    """The partition, 0 to `partitions` - 1, of all records with this key."""
    if partitions == 1:
        return 0
    return (murmur2(key) & 0x7FFFFFFF) % partitions


def divide_by_key(
    records: list[Any], sizes: list[Any], partitions: i64, keyless: i64
) -> dict[int, tuple[list[Any], list[Any]]]:
    """The (timestamp, key, ...) tuples and their sizes for each partition. `keyless` gets the null keys."""
    shares: dict[int, tuple[list[Any], list[Any]]] = {}
    for index in range(len(records)):
        record = records[index]
        key = record[1]
        partition = keyless if key is None else partition_for_key(key, partitions)
        if partition not in shares:
            shares[partition] = [], []
        share = shares[partition]
        share[0].append(record)
        share[1].append(sizes[index])
    return shares
