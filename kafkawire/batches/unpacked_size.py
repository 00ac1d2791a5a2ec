"""Bounds the decompressed size of a records section from its framing, without decompressing.

Sources: RFC 1952 (gzip), RFC 8878 (zstd), and the descriptions of the lz4 frame and snappy formats.
"""

from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.compression import DEFAULT_LIMIT, Compression, snappy_blocks
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD

LARGEST_RATIOS: Final[dict[int, int]] = {
    Compression.GZIP: 1032,
    Compression.SNAPPY: 22,
    Compression.LZ4: 255,
    Compression.ZSTD: 32 * 1024,
}
"""The most bytes that one compressed byte can stand for, by codec."""

_GZIP = Compression.GZIP.value
_LZ4 = Compression.LZ4.value
_ZSTD = Compression.ZSTD.value
_ZSTD_BLOCK: Final = 128 * 1024
_ZSTD_REPEATED_BYTE: Final = 2
_FLAGS_AT: Final = BATCH_OVERHEAD + 4
"""The flags of a zstd or lz4 frame follow its magic number."""


def may_exceed(codec: int, batch: Buffer, limit: int) -> bool:
    """Whether the records of a compressed batch may decompress to more than `limit` bytes.

    Unusual framing counts as True. The section must start with its codec's magic number.
    """
    try:
        if codec == _ZSTD:
            return _zstd_may_exceed(batch, limit)
        if codec == _LZ4:
            return _lz4_may_exceed(batch, limit)
        if codec == _GZIP:
            # The trailer has the size of the last member only, and clients write one member. A lowered
            # limit must also hold against a client that writes several.
            return limit < DEFAULT_LIMIT or int.from_bytes(batch[-4:], "little") > limit
        return _snappy_may_exceed(batch, limit)
    except IndexError, KafkaError:
        return True


def _zstd_may_exceed(batch: Buffer, limit: int) -> bool:
    flags = batch[_FLAGS_AT]
    single_segment = flags >> 5 & 1
    content_size = (single_segment, 2, 4, 8)[flags >> 6]
    position = _FLAGS_AT + 2 - single_segment + (0, 1, 2, 4)[flags & 3] + content_size
    while limit >= _ZSTD_BLOCK:
        limit -= _ZSTD_BLOCK
        block = batch[position] | batch[position + 1] << 8 | batch[position + 2] << 16
        position += 4 if block & 6 == _ZSTD_REPEATED_BYTE else 3 + (block >> 3)
        if block & 1:  # the last block; a checksum of four bytes may follow
            return position + (flags & 4) != len(batch)
    return True


def _lz4_may_exceed(batch: Buffer, limit: int) -> bool:
    flags = batch[_FLAGS_AT]
    largest_block = 1 << 8 + 2 * max(4, batch[_FLAGS_AT + 1] >> 4 & 7)
    position = _FLAGS_AT + 3 + (flags & 8)
    overhead = 8 if flags & 16 else 4  # a block's length, and its checksum
    while limit >= 0:
        length = int.from_bytes(batch[position : position + 4], "little")
        if not length:  # the end mark; a checksum of four bytes may follow
            return position + 4 + (flags & 4) != len(batch)
        limit -= largest_block
        position += overhead + (length & 0x7FFF_FFFF)
    return True


def _snappy_may_exceed(batch: Buffer, limit: int) -> bool:
    for block in snappy_blocks(memoryview(batch)[BATCH_OVERHEAD:]):
        size = 0
        for number, byte in enumerate(block[:5]):  # a block starts with its size, as a varint
            size |= (byte & 0x7F) << 7 * number
            if byte < 0x80:
                break
        limit -= max(size, 1024)  # tiny blocks must not make this loop long
        if limit < 0:
            return True
    return False
