"""Random records sections, intact and damaged, from an encoder that shares no code with the kernels."""

from collections.abc import Callable, Sequence
from random import Random
from typing import NamedTuple

from kafkawire.kernels.cursor import WINDOW_BYTES

ID = b"\0\0\0\0\7"
GUID = b"\1" + bytes(range(16))
_EXTREMES = (-(2**63), -(2**31) - 1, -(2**31), -113, -2, -1, 0, 2**31 - 1, 2**31, 2**32, 2**62, 2**63 - 1)
"""-113 is the value by which a compiled function signals an exception."""
_NAMES = ("__key_schema_id", "__value_schema_id", "x__value_schema_id", "trace", "")


class Row(NamedTuple):
    """A record of a batch whose base offset and base timestamp are 0."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None = b""
    headers: Sequence[tuple[str, bytes | None]] = ()


def varint(number: int, width: int = 1) -> bytes:
    """A signed varint, padded to at least `width` bytes."""
    code = 2 * number if number >= 0 else -2 * number - 1
    groups = [code >> shift & 0x7F for shift in range(0, max(code.bit_length(), 7 * width), 7)]
    return bytes([*(group | 0x80 for group in groups[:-1]), groups[-1]])


def encode(rows: Sequence[Row], number: Callable[[int], bytes] = varint) -> bytes:
    def field(data: bytes | None) -> bytes:
        return number(-1) if data is None else number(len(data)) + data

    def body(row: Row) -> bytes:
        headers = [field(name.encode()) + field(value) for name, value in row.headers]
        deltas = number(row.timestamp) + number(row.offset)
        return b"".join([b"\0", deltas, field(row.key), field(row.value), number(len(headers)), *headers])

    return b"".join(field(body(row)) for row in rows)


def random_rows(rng: Random) -> list[Row]:
    """Some sections span several steps, and some have a field of any kind at the end of a window."""

    def field() -> bytes | None:
        if rng.random() < 0.2:
            return None
        size = rng.choice((8190, WINDOW_BYTES)) if rng.random() < 0.01 else rng.choice((0, 0, 1, 59, 64, 200))
        return rng.choice((b"", ID, ID, ID[:4], GUID, GUID[:9])) + rng.choice((b"\0", b"\x81")) * size

    rows = []
    offset = 0
    gaps = rng.choice(((1,), (1, 2, 70, 9000)))
    for _ in range(rng.choices((1, 3, 8, 70, 1100), (150, 200, 150, 10, 1))[0]):
        timestamp = rng.choice(_EXTREMES) if rng.random() < 0.1 else rng.choice((0, 0, 5, 64, 9000))
        headers = tuple((rng.choice(_NAMES), field()) for _ in range(rng.choice((0, 0, 0, 1, 3))))
        rows.append(Row(offset, timestamp, field(), field(), headers))
        offset += rng.choice(gaps)
    if rng.random() < 0.2:
        rows[0] = Row(0, 0, b"", bytes(WINDOW_BYTES - rng.randrange(rng.choice((60, 400)))))
    return rows


def damaged(rng: Random, rows: Sequence[Row]) -> bytes:
    """A section with odd varints, with changed bytes, or of another size."""

    def odd_number(number: int) -> bytes:
        if rng.randrange(6 * len(rows)):
            return varint(number)
        wrong = rng.choice((number + 1, number - 1, number + 2**31, number + 2**63, rng.choice(_EXTREMES)))
        return rng.choice((varint(wrong), varint(number, rng.choice((2, 3, 5, 6, 10, 11)))))

    if rng.random() < 0.6:
        return encode(rows, odd_number)
    section = bytearray(encode(rows))
    at = rng.choice((rng.randrange(len(section)), rng.randrange(7), len(section) - rng.randrange(7)))
    section[at : at + rng.choice((0, 1, 1, len(section)))] = rng.randbytes(rng.choice((0, 1, 1, 4)))
    return bytes(section)
