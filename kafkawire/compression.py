"""Kafka's compression types, each in the framing that Kafka's own clients write and read.

This module compresses, and `kafkawire.batches.unpacking` decompresses. KIP-110 (zstd), KIP-57 (lz4 frames),
snappy-java's `SnappyOutputStream` for snappy.

Functions import cramjam on first use, which saves 1.4 MB in nodes that need no codec.
"""

import zlib
from collections.abc import Iterator
from enum import IntEnum
from struct import Struct
from typing import Literal, assert_never

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError

DEFAULT_LIMIT = 128 * 1024 * 1024
"""The default limit of a record batch's decompressed bytes."""

GZIP_WINDOW = 16 + zlib.MAX_WBITS

_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER = _XERIAL_MAGIC + b"\x00\x00\x00\x01\x00\x00\x00\x01"  # version 1, readable by version 1
_XERIAL_BLOCK = 32 * 1024
_XERIAL_LENGTH = Struct(">i")

# Magic; flags (version 1, independent blocks); 64 KiB blocks; header checksum. Kafka writes the same header.
# Its readers allocate a buffer of one block, and reject cramjam's default of dependent blocks.
_LZ4_HEADER = b"\x04\x22\x4d\x18\x60\x40\x82"
_LZ4_FLAGS_AT = 4
_LZ4_INDEPENDENT = 0x20
_LZ4_FAST_LEVEL = 9  # Kafka's default; every other level selects the high-compression mode
_LZ4_BLOCK = 64 * 1024
_LZ4_LENGTH = Struct("<I")
_LZ4_STORED = 0x8000_0000
_LZ4_END = b"\x00\x00\x00\x00"


class Compression(IntEnum):
    """The lowest three bits of a batch's attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


USUAL_STARTS: dict[int, tuple[bytes, ...]] = {
    Compression.GZIP: (b"\x1f\x8b",),
    Compression.SNAPPY: (b"",),  # a bare block has no magic number
    # Independent blocks, with or without checksums and the content size.
    Compression.LZ4: tuple(_LZ4_HEADER[:_LZ4_FLAGS_AT] + bytes([flags]) for flags in range(0x60, 0x80, 4)),
    Compression.ZSTD: (b"\x28\xb5\x2f\xfd",),
}
"""The first bytes of each codec's output, as Kafka's clients write it; LONGEST_START bytes at most."""
LONGEST_START = 5


def has_linked_blocks(codec: int, data: Buffer) -> bool:
    """Whether `data` is an lz4 frame with dependent blocks, which Java clients cannot read."""
    return (
        codec == Compression.LZ4 and len(data) > _LZ4_FLAGS_AT and not data[_LZ4_FLAGS_AT] & _LZ4_INDEPENDENT
    )


def compress(kind: Compression, data: Buffer, level: int | None = None) -> bytes:
    """`data` as the records section of a batch of this type.

    `level` has the meaning of `compression.<type>.level` (KIP-390); None is the default.
    """
    match kind:
        case Compression.NONE:
            return bytes(data)
        case Compression.GZIP:
            return zlib.compress(
                data, zlib.Z_DEFAULT_COMPRESSION if level is None else level, wbits=GZIP_WINDOW
            )
        case Compression.SNAPPY:
            return _compress_snappy(data)
        case Compression.LZ4:
            return _compress_lz4(data, None if level == _LZ4_FAST_LEVEL else level)
        case Compression.ZSTD:
            import cramjam

            return bytes(cramjam.zstd.compress(data, level))
        case _:
            assert_never(kind)


def too_large(limit: int) -> KafkaError:
    """The error for records that exceed `limit` bytes."""
    return KafkaError(ErrorCode.MESSAGE_TOO_LARGE, f"the records decompress to more than {limit} bytes")


def corrupt(reason: object) -> KafkaError:
    """The error for damaged records."""
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the records cannot be decompressed: {reason}")


def _compress_snappy(data: Buffer) -> bytes:
    import cramjam

    view = memoryview(data)
    parts = [_XERIAL_HEADER]
    for start in range(0, len(view), _XERIAL_BLOCK):
        block = bytes(cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK]))
        parts += (_XERIAL_LENGTH.pack(len(block)), block)
    return b"".join(parts)


def snappy_blocks(view: memoryview) -> Iterator[memoryview]:
    """The blocks of both forms that Kafka's clients read: snappy-java's, and one bare block (librdkafka).

    Raises KafkaError(CORRUPT_MESSAGE).
    """
    if view[: len(_XERIAL_MAGIC)] != _XERIAL_MAGIC:
        yield view
        return
    if len(view) < len(_XERIAL_HEADER):
        raise corrupt("the snappy header is incomplete")
    position = len(_XERIAL_HEADER)
    while position < len(view):
        if len(view) - position < 4:
            raise corrupt("a snappy block is incomplete")
        (length,) = _XERIAL_LENGTH.unpack_from(view, position)
        position += 4
        if not 0 < length <= len(view) - position:
            raise corrupt(f"a snappy block of {length} bytes")
        yield view[position : position + length]
        position += length


def _compress_lz4(data: Buffer, level: int | None) -> bytes:
    import cramjam

    mode: Literal["high_compression"] | None = None if level is None else "high_compression"
    view = memoryview(data)
    parts = [_LZ4_HEADER]
    for start in range(0, len(view), _LZ4_BLOCK):
        chunk = view[start : start + _LZ4_BLOCK]
        block = bytes(cramjam.lz4.compress_block(chunk, mode=mode, compression=level, store_size=False))
        if len(block) < len(chunk):
            parts += (_LZ4_LENGTH.pack(len(block)), block)
        else:
            parts += (_LZ4_LENGTH.pack(len(chunk) | _LZ4_STORED), bytes(chunk))
    parts.append(_LZ4_END)
    return b"".join(parts)
