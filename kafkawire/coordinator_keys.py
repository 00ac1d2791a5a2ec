"""Maps a group or transactional id to its internal partition exactly as Kafka does, for Kafka's tools."""

from functools import lru_cache
from typing import Final

_KNOWN_KEYS: Final = 16_384
_LONGEST_KNOWN: Final = 512
"""Bounds of the cache: its entries, and the characters of a key. Clients choose the keys."""


def java_hash(text: str) -> int:
    """`String.hashCode`: over UTF-16 units, as a signed 32-bit number."""
    encoded = text.encode("utf-16-be", "surrogatepass")
    value = 0
    for high, low in zip(encoded[::2], encoded[1::2], strict=True):
        value = (31 * value + (high << 8 | low)) & 0xFFFFFFFF
    return value - (1 << 32) if value >= 1 << 31 else value


def partition_of(key: str, count: int) -> int:
    """The partition of `key` in a topic of `count` partitions (`Utils.abs(key.hashCode()) % count`)."""
    return _known(key, count) if len(key) <= _LONGEST_KNOWN else _hashed(key, count)


def _hashed(key: str, count: int) -> int:
    value = java_hash(key)
    return 0 if value == -(1 << 31) else abs(value) % count


_known = lru_cache(_KNOWN_KEYS)(_hashed)
