"""`kafka-console-producer`: writes each line of the standard input as a record."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Mapping
from typing import Final

from cli.image.tools.frame import ToolParser, client_settings, connected, properties, run_tool
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter

_READER_KEYS: Final = frozenset({"parse.key", "key.separator", "ignore.error", "null.marker"})
_CHUNK_BYTES: Final = 1 << 16


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-console-producer", "kraft produce")
    parser.add_connection("--producer.config", address_synonyms=["--broker-list"])
    parser.add_argument("--topic", required=True)
    parser.add_argument("--command-property", "--producer-property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--reader-property", "--property", action="append", metavar="KEY=VALUE")
    options = parser.read(arguments)

    async def work() -> None:
        reading = properties(options.reader_property)
        if unknown := reading.keys() - _READER_KEYS:
            parser.unsupported(f"the property {min(unknown)}")
        given = properties(options.command_property)
        async with connected(
            client_settings(options, given), own={"allow.auto.create.topics": "true", **given}
        ) as target:
            await target.client.runtime.lookup.partition_count(options.topic, create=True)
            async with TopicWriter(target, options.topic) as writer:
                number = 0
                async for line in _input_lines():
                    number += 1
                    await writer.send(draft_of(line, number, reading))

    return run_tool(work)


def draft_of(line: bytes, number: int, reading: Mapping[str, str]) -> RecordDraft:
    """The record of a line, by the properties of Kafka's LineMessageReader. Raises OperationError."""
    key, value = None, line.removesuffix(b"\r")
    if reading.get("parse.key", "").strip().lower() == "true":
        before, separator, after = value.partition(os.fsencode(reading.get("key.separator") or "\t"))
        if separator:
            key, value = before, after
        elif reading.get("ignore.error", "").strip().lower() != "true":
            raise invalid(f"No key separator found on line number {number}")
    null = os.fsencode(reading["null.marker"]) if "null.marker" in reading else None
    return RecordDraft(None if value == null else value, None if key == null else key)


async def _input_lines() -> AsyncIterator[bytes]:
    """The lines without their ends. A daemon thread reads, so that Ctrl-C need not wait for a line."""
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[bytes | OSError] = asyncio.Queue()
    has_room = threading.Semaphore(2)

    def read() -> None:
        chunk: bytes | OSError = b"\n"
        while isinstance(chunk, bytes) and chunk and has_room.acquire():
            try:
                chunk = os.read(0, _CHUNK_BYTES)
            except OSError as error:
                chunk = error
            if not loop.is_closed():
                loop.call_soon_threadsafe(chunks.put_nowait, chunk)

    threading.Thread(target=read, daemon=True).start()
    rest = b""
    while chunk := await chunks.get():
        if isinstance(chunk, OSError):
            raise chunk
        has_room.release()
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            yield line
    if rest:
        yield rest
