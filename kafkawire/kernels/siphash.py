"""SipHash-1-3 with 128 bits of output: a keyed hash for short inputs, by Aumasson and Bernstein.

Python and Rust use the same function, with 64 bits, against chosen collisions in their hash tables.
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64, u64

_WORD: Final[u64] = 0xFFFF_FFFF_FFFF_FFFF


def siphash(key0: u64, key1: u64, data: bytes, start: i64, end: i64) -> tuple[u64, u64]:
    """The hash of `data[start:end]`. The words of the key and of the hash are little-endian."""
    a = key0 ^ 0x736F6D6570736575
    b = key1 ^ 0x646F72616E646F6D ^ 0xEE
    c = key0 ^ 0x6C7967656E657261
    d = key1 ^ 0x7465646279746573
    at = start
    while at <= end:
        word: u64 = 0
        byte_at = min(at + 8, end)
        while byte_at > at:
            byte_at -= 1
            word = word << 8 | data[byte_at]
        at += 8
        if at > end:
            word |= u64((end - start) & 0xFF) << 56
        a, b, c, d = _rounds(1, a, b, c, d ^ word)
        a ^= word
    a, b, c, d = _rounds(3, a, b, c ^ 0xEE, d)
    first = a ^ b ^ c ^ d
    a, b, c, d = _rounds(3, a, b ^ 0xDD, c, d)
    return first, a ^ b ^ c ^ d


def _rounds(count: i64, a: u64, b: u64, c: u64, d: u64) -> tuple[u64, u64, u64, u64]:
    for _ in range(count):
        a = (a + b) & _WORD
        c = (c + d) & _WORD
        b = (b << 13 & _WORD | b >> 51) ^ a
        d = (d << 16 & _WORD | d >> 48) ^ c
        a = ((a << 32 | a >> 32) + d) & _WORD
        c = (c + b) & _WORD
        b = (b << 17 & _WORD | b >> 47) ^ c
        d = (d << 21 & _WORD | d >> 43) ^ a
        c = c << 32 & _WORD | c >> 32
    return a, b, c, d
