"""`kafka-console-producer`: writes each line of the standard input as a record."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Mapping
from typing import Final

from cli.contexts.client_settings import canonical
from cli.image.tools.frame import ToolParser, client_settings, connected, properties, run_tool
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter

_READER_DEFAULTS: Final = {
    "parse.key": "false",
    "parse.headers": "false",
    "ignore.error": "false",
    "key.separator": "\t",
    "headers.delimiter": "\t",
    "headers.separator": ",",
    "headers.key.separator": ":",
}
_SETTINGS: Final = {
    "batch-size": "batch_size",
    "max-partition-memory-bytes": "batch_size",
    "max-memory-bytes": "buffer_memory",
    "max-block-ms": "max_block_ms",
    "message-send-max-retries": "retries",
    "metadata-expiry-ms": "metadata_max_age_ms",
    "request-required-acks": "acks",
    "request-timeout-ms": "request_timeout_ms",
    "retry-backoff-ms": "retry_backoff_ms",
    "socket-buffer-size": "send_buffer_bytes",
    "timeout": "linger_ms",
}
"""The flags that stand for a keyword of the producer."""
_KEYS: Final = frozenset({*_SETTINGS.values(), "compression_type"})
_CHUNK_BYTES: Final = 1 << 16


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-console-producer", "kraft produce")
    parser.add_connection("--producer.config", address_synonyms=["--broker-list"])
    parser.add_argument("--topic", required=True)
    parser.add_argument("--command-property", "--producer-property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--reader-property", "--property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--reader-config", metavar="FILE")
    parser.add_argument("--compression-codec", dest="compression_type", nargs="?", const="gzip")
    parser.add_switches("sync")  # without the switch too, the first refused record ends the tool
    for flag, key in _SETTINGS.items():
        parser.add_argument(f"--{flag}", dest=key)
    options = parser.read(arguments)

    async def work() -> None:
        reading = properties(options.reader_property, options.reader_config)
        if unknown := reading.keys() - {*_READER_DEFAULTS, "null.marker"}:
            parser.unsupported(f"the property {min(unknown)}")
        of_flags = {key: text for key, text in vars(options).items() if key in _KEYS and text is not None}
        given = properties(options.command_property) | canonical(of_flags)
        async with connected(
            client_settings(options, given), own={"allow.auto.create.topics": "true", **given}
        ) as target:
            await target.client.runtime.lookup.partition_count(options.topic, create=True)
            async with TopicWriter(target, options.topic) as writer:
                reader = LineReader(reading)
                async for line in _input_lines():
                    await writer.send(reader.draft_of(line))

    return run_tool(work)


class LineReader:
    """Turns lines into records, by the properties of Kafka's LineMessageReader."""

    def __init__(self, reading: Mapping[str, str]) -> None:
        given = {key: os.fsencode(reading.get(key) or usual) for key, usual in _READER_DEFAULTS.items()}
        self._marks = given
        self._switches = {key for key, text in given.items() if text.strip().lower() == b"true"}
        self._null = os.fsencode(reading["null.marker"]) if "null.marker" in reading else None
        self._number = 0

    def draft_of(self, line: bytes) -> RecordDraft:
        """The record of the next line. Raises OperationError."""
        self._number += 1
        headers = None
        key = None
        rest = line.removesuffix(b"\r")
        if "parse.headers" in self._switches:
            headers, rest = self._split(rest, "headers.delimiter")
        if "parse.key" in self._switches:
            key, rest = self._split(rest, "key.separator")
        headers = self._or_null(headers)
        pairs = () if headers is None else headers.split(self._marks["headers.separator"])
        return RecordDraft(self._or_null(rest), self._or_null(key), tuple(map(self._header, pairs)))

    def _header(self, pair: bytes) -> tuple[str, bytes | None]:
        name, value = self._split(pair, "headers.key.separator")
        if name is None:
            return pair.decode(errors="replace"), None
        return name.decode(errors="replace"), self._or_null(value)

    def _split(self, text: bytes, mark: str) -> tuple[bytes | None, bytes]:
        before, found, after = text.partition(self._marks[mark])
        if found:
            return before, after
        if "ignore.error" not in self._switches:
            raise invalid(f"No {mark.replace('.', ' ')} found on line number {self._number}")
        return None, text

    def _or_null(self, text: bytes | None) -> bytes | None:
        return None if text == self._null else text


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
