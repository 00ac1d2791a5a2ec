"""Packs the errors of records that await their dead letters.

The errors are stored with the share partition's state. So a dead letter has its error also if the partition
gets another leader before the dead letter is written. Packed errors can be joined; the later error wins.

    error  offset int64 · size uint16 · text in UTF-8
"""

from collections.abc import Mapping
from struct import Struct
from typing import Final

MAX_PACKED_BYTES: Final = 256 * 1024
"""The limit of one write and of one snapshot, which must fit into a record together with the batches."""

_HEAD: Final = Struct(">qH")


def pack_errors(errors: Mapping[int, str]) -> bytes:
    """The errors by offset, within MAX_PACKED_BYTES.

    If the errors do not fit, their tracebacks are left out. If that is not enough, the newest errors go too.
    """
    whole = [_packed(offset, error) for offset, error in sorted(errors.items())]
    if sum(map(len, whole)) <= MAX_PACKED_BYTES:
        return b"".join(whole)
    packed = bytearray()
    for offset, error in sorted(errors.items()):
        first_line = _packed(offset, error.partition("\n")[0])
        if len(packed) + len(first_line) > MAX_PACKED_BYTES:
            break
        packed += first_line
    return bytes(packed)


def _packed(offset: int, error: str) -> bytes:
    text = error.encode()
    return _HEAD.pack(offset, len(text)) + text


def unpack_errors(packed: bytes) -> dict[int, str]:
    """The inverse of `pack_errors`."""
    errors: dict[int, str] = {}
    position = 0
    while position < len(packed):
        offset, size = _HEAD.unpack_from(packed, position)
        position += _HEAD.size + size
        errors[offset] = packed[position - size : position].decode()
    return errors
