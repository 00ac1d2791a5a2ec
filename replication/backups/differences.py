"""Describes bytes by their differences from similar bytes, the base.

Both byte strings are split into chunks at places that depend only on the content, as in rsync and restic.
So an insertion changes the chunks around that place, and the later chunks are found again in the base.
"""

import re
from collections.abc import Sequence
from typing import Final

Part = bytes | tuple[int, int]
"""New bytes, or the position and the size of a range of the base."""

_CHUNK: Final = re.compile(rb".{1,16}[^\x00-\x0f]{0,112}", re.DOTALL)
"""A chunk has 16 bytes, and then goes on up to the next small byte. MessagePack and CBOR have many."""


def differences(base: bytes, data: bytes) -> list[Part]:
    """The parts from which `assemble` builds `data`."""
    positions = {chunk.group(): chunk.start() for chunk in _CHUNK.finditer(base)}
    parts: list[Part] = []
    for match in _CHUNK.finditer(data):
        chunk = match.group()
        last = parts[-1] if parts else None
        if isinstance(last, tuple) and base.startswith(chunk, last[0] + last[1]):
            parts[-1] = last[0], last[1] + len(chunk)
        elif chunk in positions:
            parts.append((positions[chunk], len(chunk)))
        else:
            parts.append(chunk)
    return parts


def assemble(base: bytes, parts: Sequence[Part], most_bytes: int) -> bytes:
    """The bytes that the parts describe. Raises ValueError if they would exceed `most_bytes`."""
    data = bytearray()
    for part in parts:
        data += part if isinstance(part, bytes) else base[part[0] : part[0] + part[1]]
        if len(data) > most_bytes:
            raise ValueError(f"the content exceeds {most_bytes} bytes")
    return bytes(data)
