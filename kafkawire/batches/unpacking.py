"""Decompresses whole batches. Each function has a limit, so that a small batch cannot fill the memory.

`unpack` is for threads. Python holds the GIL while it fills and copies its buffers: half a second for 128 MB.
Here the codecs write into mapped memory in pieces, with the GIL released. `unpack_quickly` is for the event
loop, and gives up on a batch that would take long. `decompress` tries both, and gives bytes.
"""

import mmap
import zlib
from itertools import islice

from kafkawire.aliases import Buffer
from kafkawire.batches.framing import lz4_flaw
from kafkawire.compression import DEFAULT_LIMIT, GZIP_WINDOW, Compression, corrupt, snappy_blocks, too_large
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.system.memory import discard_pages

QUICK_BYTES = 1280 * 1024
"""Decompressed bytes that take about a millisecond. Producers fill their batches up to 1 MiB."""
_QUICK_GZIP_BYTES = 256 * 1024
_QUICK_SNAPPY_BLOCKS = 64
_spare_outputs: list[memoryview] = []
"""Buffers of QUICK_BYTES. The page faults of a new buffer would cost more than the decompression."""

_PIECE = 256 * 1024
_INPUT = 64 * 1024
_FREED_AT_ONCE = 1024 * 1024
_NO_ROOM = "whole buffer"
"""The codecs' error text for a full output buffer."""


def decompress(kind: Compression, data: Buffer, limit: int = DEFAULT_LIMIT) -> bytes:
    """Decompress `data` to at most `limit` bytes. Takes twice the result's memory. Raises as `unpack`."""
    if kind is not Compression.NONE:
        unpacked = unpack_quickly(kind, memoryview(data), min(limit, QUICK_BYTES))
        if unpacked is not None:
            return unpacked
    return bytes(unpack(kind, data, limit))


def unpack(
    kind: Compression, data: Buffer, limit: int = DEFAULT_LIMIT, *, is_new: bool = False
) -> memoryview:
    """Decompress `data` to at most `limit` bytes. Uncompressed data is returned as is.

    Raises KafkaError: CORRUPT_MESSAGE if `data` is damaged, MESSAGE_TOO_LARGE past `limit`. Data that
    `is_new` is not stored yet, and must also be readable by both Java and librdkafka: else INVALID_RECORD.
    """
    view = memoryview(data)
    if kind is Compression.NONE:
        if len(view) > limit:
            raise too_large(limit)
        return view
    output = _new_output(limit)
    if is_new and kind is Compression.GZIP:
        return output[: _gunzip(view, output, is_one_member=True)].toreadonly()
    size = _unpack_into(kind, view, output)
    if is_new and kind is Compression.LZ4 and (flaw := lz4_flaw(view, len(view))):
        raise KafkaError(ErrorCode.INVALID_RECORD, flaw)
    return output[:size].toreadonly()


def unpack_quickly(codec: int, data: memoryview, limit: int = QUICK_BYTES) -> bytes | None:
    """Decompress `data` to at most `limit` bytes. None if that takes long or fails; `unpack` tells which."""
    if codec == Compression.GZIP:
        return _gunzip_quickly(data, min(limit, _QUICK_GZIP_BYTES))
    if len(data) > limit:
        return None
    try:
        output = _spare_outputs.pop()
    except IndexError:
        output = _new_output(QUICK_BYTES)
    try:
        if codec == Compression.SNAPPY and any(islice(snappy_blocks(data), _QUICK_SNAPPY_BLOCKS, None)):
            return None
        return bytes(output[: _unpack_into(codec, data, output[:limit])])
    except KafkaError:
        return None
    finally:
        _spare_outputs.append(output)


def give_back(unpacked: memoryview) -> None:
    """Free a result of `unpack`, whose content is lost.

    Freeing 128 MB implicitly would block the interpreter for a tenth of a second.
    """
    memory = unpacked.obj
    if isinstance(memory, mmap.mmap):
        for start in range(0, len(unpacked), _FREED_AT_ONCE):
            discard_pages(memory, start, min(_FREED_AT_ONCE, len(memory) - start))


def _new_output(size: int) -> memoryview:
    memory = mmap.mmap(-1, max(size, 1), access=mmap.ACCESS_COPY)  # a mapping cannot be empty
    return memoryview(memory)[:size]


def _unpack_into(codec: int, data: memoryview, output: memoryview) -> int:
    if codec == Compression.GZIP:
        return _gunzip(data, output)
    if codec == Compression.SNAPPY:
        return _unpack_snappy(data, output)
    import cramjam

    library = cramjam.lz4 if codec == Compression.LZ4 else cramjam.zstd
    try:
        return int(library.decompress_into(data, output))
    except cramjam.DecompressionError as error:
        raise too_large(len(output)) if _NO_ROOM in str(error) else corrupt(error) from None


def _gunzip_quickly(data: memoryview, limit: int) -> bytes | None:
    """Takes only a single member, whose last four bytes have its size."""
    if len(data) > limit or int.from_bytes(data[-4:], "little") > limit:
        return None
    member = zlib.decompressobj(GZIP_WINDOW)
    try:
        unpacked = member.decompress(data, limit)
    except zlib.error:
        return None
    return unpacked if member.eof and not member.unused_data else None


def _gunzip(data: memoryview, output: memoryview, *, is_one_member: bool = False) -> int:
    size = 0
    position = 0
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
                if is_one_member:  # librdkafka drops the records of further members, or crashes
                    raise KafkaError(ErrorCode.INVALID_RECORD, "gzip data must be a single member")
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
            elif len(block) > 1:
                raise corrupt("a snappy block without content has further bytes")
        except cramjam.DecompressionError as error:
            raise corrupt(error) from None
        size = following
    return size
