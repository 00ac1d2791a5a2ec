"""Shows stored records as JSON. Bytes that are not of the wanted format fall back to a plainer format."""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Annotated, Any, Final, Literal

import msgspec

ShownFormat = Literal["json", "string", "binary"]
WantedFormat = Annotated[
    ShownFormat,
    msgspec.Meta(description="Of keys and values. json falls back to string, and string to binary."),
]
SMALL_BYTES: Final = 16 * 1024
"""Bytes that cost less on the event loop than a change of threads."""
DECODER: Final = ThreadPoolExecutor(1, thread_name_prefix="http")


class RestHeader(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A header of a record."""

    name: str
    value: bytes | None = None


class ShownRecord(msgspec.Struct, frozen=True):
    """A record. The timestamp is in milliseconds since 1970. The format binary is base64."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: Any
    key_format: ShownFormat | None
    value: Any
    value_format: ShownFormat | None
    headers: list[RestHeader]


def shown_content(
    key: bytes | None, value: bytes | None, headers: Sequence[tuple[str, bytes | None]], wanted: ShownFormat
) -> tuple[Any, ShownFormat | None, Any, ShownFormat | None, list[RestHeader]]:
    """The fields of a `ShownRecord` from `key` on."""
    named = [RestHeader(name.encode(errors="replace").decode(), data) for name, data in headers]
    return (*_shown(key, wanted), *_shown(value, wanted), named)


def _shown(data: bytes | None, wanted: ShownFormat) -> tuple[Any, ShownFormat | None]:
    if data is None:
        return None, None
    if wanted != "binary":
        with suppress(UnicodeError):
            text = data.decode()
            if wanted == "json":
                with suppress(msgspec.DecodeError, RecursionError):
                    return msgspec.json.decode(data, type=msgspec.Raw), "json"
            return text, "string"
    return data, "binary"


async def aside[T](work: Callable[[], T], *, is_small: bool) -> T:
    """Do long work in a thread. There is one thread, so one batch is decompressed at a time."""
    return work() if is_small else await asyncio.get_running_loop().run_in_executor(DECODER, work)
