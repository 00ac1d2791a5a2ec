"""`kafka-console-consumer`: prints the records of a topic."""

from __future__ import annotations

import argparse
import asyncio
import math
import os
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from cli.image.tools.frame import ToolParser, client_settings, connected, properties, run_tool
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.target import Target

if TYPE_CHECKING:
    from kraft.sdk.reading.reader import Reader
    from kraft.sdk.reading.records import ConsumerRecord

_FIELDS: Final = ("partition", "offset", "headers", "key", "value")
_FORMATTER_KEYS: Final = frozenset(
    {
        *(f"print.{each}" for each in ("timestamp", *_FIELDS)),
        "key.separator",
        "line.separator",
        "null.literal",
    }
)
_POLL_SECONDS: Final = 1.0
_POLL_RECORDS: Final = 500


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-console-consumer", "kraft consume")
    parser.add_connection("--consumer.config")
    parser.add_argument("--topic", required=True)
    parser.add_argument("--group")
    parser.add_argument("--from-beginning", action="store_true")
    parser.add_argument("--max-messages", type=int, default=-1)
    parser.add_argument("--timeout-ms", type=int, default=-1)
    parser.add_argument("--isolation-level", choices=["read_committed", "read_uncommitted"])
    parser.add_argument("--command-property", "--consumer-property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--formatter-property", "--property", action="append", metavar="KEY=VALUE")
    options = parser.read(arguments)

    async def work() -> None:
        formatting = properties(options.formatter_property)
        if unknown := formatting.keys() - _FORMATTER_KEYS:
            parser.unsupported(f"the property {min(unknown)}")
        settings = client_settings(options, properties(options.command_property))
        async with connected(settings) as target:
            if _is_on(formatting, "timestamp"):
                formatting["timestamp.type"] = await _timestamp_type(target, options.topic)
            keywords = _reader_keywords(options, settings)
            async with target.client.read([options.topic], **keywords) as reader:
                await _print_records(reader, options, formatting)
                if reader.group is not None and keywords["enable_auto_commit"]:
                    await reader.commit()

    return run_tool(work)


def _reader_keywords(options: argparse.Namespace, settings: Mapping[str, str]) -> dict[str, Any]:
    """Kafka's defaults, where the SDK has others."""
    reset = "earliest" if options.from_beginning else settings.get("auto.offset.reset", "latest")
    return {
        "group": options.group or settings.get("group.id"),
        "auto_offset_reset": reset,
        "isolation_level": options.isolation_level or settings.get("isolation.level", "read_uncommitted"),
        "enable_auto_commit": settings.get("enable.auto.commit", "true") == "true",
        "wait_for_topics": True,
        "deliver_delayed": False,
    }


async def _timestamp_type(target: Target, topic: str) -> str:
    key = "message.timestamp.type"
    described = (await topic_values(target, [topic], [key])).resources
    return described[0].values()[key] if described else "CreateTime"


async def _print_records(
    reader: Reader[Any, Any], options: argparse.Namespace, formatting: Mapping[str, str]
) -> None:
    now = asyncio.get_running_loop().time
    patience = math.inf if options.timeout_ms < 0 else options.timeout_ms / 1000
    count, deadline = 0, now() + patience
    try:
        while count != options.max_messages and now() < deadline:
            # A group commits all records that it has taken, so the last poll takes no more than it prints.
            most = _POLL_RECORDS if options.max_messages < 0 else options.max_messages - count
            records = await reader.poll(
                min(_POLL_SECONDS, max(0, deadline - now())), min(most, _POLL_RECORDS)
            )
            if records:
                sys.stdout.buffer.writelines(line_of(each, formatting) for each in records)
                sys.stdout.buffer.flush()
                count, deadline = count + len(records), now() + patience
    finally:
        print(f"Processed a total of {count} messages", file=sys.stderr)


def line_of(record: ConsumerRecord[Any, Any], formatting: Mapping[str, str]) -> bytes:
    """A record as Kafka's DefaultMessageFormatter prints it."""
    null = os.fsencode(formatting.get("null.literal", "null"))

    def shown(data: bytes | None) -> bytes:
        return null if data is None else data

    fields = {
        "timestamp": f"{formatting.get('timestamp.type')}:{record.timestamp}".encode(),
        "partition": f"Partition:{record.partition}".encode(),
        "offset": f"Offset:{record.offset}".encode(),
        "headers": b",".join(name.encode() + b":" + shown(data) for name, data in record.headers)
        or b"NO_HEADERS",
        "key": shown(record.raw_key),
        "value": shown(record.raw_value),
    }
    separator = os.fsencode(formatting.get("key.separator", "\t"))
    line = separator.join(text for name, text in fields.items() if _is_on(formatting, name))
    return line + os.fsencode(formatting.get("line.separator", "\n"))


def _is_on(formatting: Mapping[str, str], field: str) -> bool:
    return formatting.get(f"print.{field}", str(field == "value")).strip().lower() == "true"
