"""Decompresses whole batches in a thread, without blocking the event loop.

Python holds the GIL while it fills and copies its buffers: half a second for 128 MB. Here the codecs write
into mapped memory in pieces, with the GIL released.
"""

from __future__ import annotations

import mmap
import zlib

from kafkawire.aliases import Buffer
from kafkawire.compression import DEFAULT_LIMIT, GZIP_WINDOW, Compression, corrupt, snappy_blocks, too_large
from kafkawire.system.memory import discard_pages

_PIECE = 256 * 1024
_INPUT = 64 * 1024
_FREED_AT_ONCE = 1024 * 1024
_NO_ROOM = "whole buffer"
"""The codecs' error text for a full output buffer."""


def unpack(kind: Compression, data: Buffer, limit: int = DEFAULT_LIMIT) -> memoryview:
    """Decompress `data` to at most `limit` bytes. Uncompressed data is returned as is.

    Raises KafkaError: CORRUPT_MESSAGE if `data` is damaged, MESSAGE_TOO_LARGE past `limit`.
    """
    view = memoryview(data)
    if kind is Compression.NONE:
        if len(view) > limit:
            raise too_large(limit)
        return view
    output = memoryview(mmap.mmap(-1, limit, access=mmap.ACCESS_COPY))
    if kind is Compression.GZIP:
        size = _gunzip(view, output)
    elif kind is Compression.SNAPPY:
        size = _unpack_snappy(view, output)
    else:
        import cramjam

        codec = cramjam.lz4 if kind is Compression.LZ4 else cramjam.zstd
        try:
            size = codec.decompress_into(view, output)
        except cramjam.DecompressionError as error:
            raise too_large(limit) if _NO_ROOM in str(error) else corrupt(error) from None
    return output[:size].toreadonly()


def give_back(unpacked: memoryview) -> None:
    """Free a result of `unpack`, whose content is lost.

    Freeing 128 MB implicitly would block the interpreter for a tenth of a second.
    """
    memory = unpacked.obj
    if isinstance(memory, mmap.mmap):
        for start in range(0, len(unpacked), _FREED_AT_ONCE):
            discard_pages(memory, start, min(_FREED_AT_ONCE, len(memory) - start))


def _gunzip(data: memoryview, output: memoryview) -> int:
    size = position = 0
    member = zlib.decompressobj(GZIP_WINDOW)
    if not data:
        raise corrupt("no gzip header")
    rest = b""
    while rest or position < len(data):
        if not rest:
            rest = bytes(data[position : position + _INPUT])
            position += len(rest)
        try:
            piece = member.decompress(rest, _PIECE)
        except zlib.error as error:
            raise corrupt(error) from None
        if size + len(piece) > len(output):
            raise too_large(len(output))
        output[size : size + len(piece)] = piece
        size += len(piece)
        rest = member.unconsumed_tail
        if member.eof:  # a gzip file is a sequence of members
            rest = member.unused_data
            if rest or position < len(data):
                member = zlib.decompressobj(GZIP_WINDOW)
    while not member.eof and (piece := member.decompress(b"", _PIECE)):
        if size + len(piece) > len(output):
            raise too_large(len(output))
        output[size : size + len(piece)] = piece
        size += len(piece)
    if not member.eof:
        raise corrupt("the gzip data is incomplete")
    return size


def _unpack_snappy(data: memoryview, output: memoryview) -> int:
    import cramjam

    size = 0
    for block in snappy_blocks(data):
        if not block:
            raise corrupt("an empty snappy block")
        try:
            following = size + cramjam.snappy.decompress_raw_len(block)
            if following > len(output):
                raise too_large(len(output))
            if following > size:
                cramjam.snappy.decompress_raw_into(block, output[size:following])
        except cramjam.DecompressionError as error:
            raise corrupt(error) from None
        size = following
    return size
