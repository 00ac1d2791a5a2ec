"""Finds lz4 data that is valid, but that Kafka's Java client or librdkafka cannot read.

A consumer cannot get past such a batch. Both clients take exactly one frame. Java also refuses dependent
blocks and dictionaries, and takes an empty block for the end of the records.

Of the other codecs, only gzip has such a form: see `unpacking.unpack`.
"""

from struct import Struct
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.compression import Compression, has_linked_blocks

_LZ4: Final = Compression.LZ4.value
_MAGIC: Final = b"\x04\x22\x4d\x18"
_FLAGS_AT: Final = 4
_BLOCK_CHECKSUMS = 0x10
_CONTENT_SIZE = 0x08
_CONTENT_CHECKSUM = 0x04
_DICTIONARY = 0x01
_SHORTEST_HEADER: Final = 7
_STORED: Final = 0x8000_0000
_COMPRESSED_NOTHING: Final = 1
"""The size field of a compressed block that has only its token."""
_read_size = Struct("<I").unpack_from


def lz4_flaw(data: Buffer, most_blocks: int) -> str | None:
    """The reason why a client might not read `data`; None if its framing is right. Reads only the headers."""
    if len(data) < _SHORTEST_HEADER or data[:_FLAGS_AT] != _MAGIC:
        return "lz4 data must begin with a frame"
    flags = data[_FLAGS_AT]
    if has_linked_blocks(_LZ4, data):
        return "lz4 blocks must be independent"
    if flags & _DICTIONARY:
        return "an lz4 frame must not name a dictionary"
    position = _SHORTEST_HEADER + (8 if flags & _CONTENT_SIZE else 0)
    overhead = 8 if flags & _BLOCK_CHECKSUMS else 4
    end_mark_at = len(data) - (8 if flags & _CONTENT_CHECKSUM else 4)
    for _ in range(most_blocks + 1):
        if position > end_mark_at:
            return "the lz4 frame is incomplete"
        (size,) = _read_size(data, position)
        if not size:
            return None if position == end_mark_at else "lz4 data must be a single frame"
        if size in (_STORED, _COMPRESSED_NOTHING):
            return "an lz4 block must not be empty"
        position += overhead + (size & ~_STORED)
    return f"the lz4 frame has more than {most_blocks} blocks"
