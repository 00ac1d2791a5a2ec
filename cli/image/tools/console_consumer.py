"""`kafka-console-consumer`: prints the records of a topic."""

import argparse
import asyncio
import math
import os
import struct
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from cli.image.tools.frame import ToolParser, client_settings, connected, properties, run_tool, topic_pattern
from cli.image.tools.java_text import java_double
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import Target
from kraft.process.complaints import complain

if TYPE_CHECKING:
    from kraft.sdk.reading.reader import Reader
    from kraft.sdk.reading.records import ConsumerRecord

_FIELDS: Final = ("partition", "offset", "headers", "key", "value")
_FORMATTER_KEYS: Final = frozenset(
    {
        *(f"print.{field}" for field in ("timestamp", *_FIELDS)),
        "key.separator",
        "line.separator",
        "headers.separator",
        "key.deserializer",
        "value.deserializer",
        "null.literal",
    }
)
_FORMATTERS: Final = tuple(
    f"{package}.DefaultMessageFormatter" for package in ("org.apache.kafka.tools.consumer", "kafka.tools")
)
_DESERIALIZERS: Final = {
    f"org.apache.kafka.common.serialization.{name}Deserializer": layout
    for name, layout in {"String": "", "Long": ">q", "Integer": ">i", "Short": ">h", "Double": ">d"}.items()
}
"""The layout of each class's numbers for `struct`."""
_POLL_SECONDS: Final = 1.0
_POLL_RECORDS: Final = 500


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-console-consumer", "kraft consume")
    options = _read_options(parser, arguments)

    async def work() -> None:
        formatting = _formatting(parser, options)
        settings = client_settings(options, properties(options.command_property))
        topics = [options.topic] if options.topic else topic_pattern(options.include)
        async with connected({"client.id": "console-consumer", **settings}) as target:
            keywords = _reader_keywords(options, settings)
            async with target.client.read(topics, **keywords) as reader:
                if options.offset is not None:
                    await reader.seek(options.offset)
                await _print_records(target, reader, options, formatting)
                if reader.group is not None and keywords["enable_auto_commit"]:
                    await reader.commit()

    return run_tool(work)


def _read_options(parser: ToolParser, arguments: list[str]) -> argparse.Namespace:
    parser.add_connection("--consumer.config")
    parser.add_argument("--topic")
    parser.add_argument("--include", "--whitelist", metavar="REGEX")
    parser.add_argument("--group")
    parser.add_argument("--partition", type=int)
    parser.add_argument("--offset", type=offset, metavar="NUMBER|earliest|latest")
    parser.add_switches("from-beginning", "skip-message-on-error")
    parser.add_argument("--max-messages", type=int, default=-1)
    parser.add_argument("--timeout-ms", type=int, default=-1)
    parser.add_argument("--isolation-level", choices=["read_committed", "read_uncommitted"])
    parser.add_argument("--command-property", "--consumer-property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--formatter", choices=_FORMATTERS, metavar="CLASS")
    parser.add_argument("--formatter-property", "--property", action="append", metavar="KEY=VALUE")
    parser.add_argument("--formatter-config", metavar="FILE")
    parser.add_argument("--key-deserializer", metavar="CLASS")
    parser.add_argument("--value-deserializer", metavar="CLASS")
    options = parser.read(arguments)
    parser.one_of(options, ("topic", "include"), "of")
    parser.refuse_beside(options, "partition", ("include", "group"))
    parser.refuse_beside(options, "offset", ("from-beginning",))
    if options.offset is not None and options.partition is None:
        parser.error("The partition is required when offset is specified")
    return options


def offset(text: str) -> int | str:
    """The value of --offset. Raises ValueError."""
    return text.lower() if text.lower() in {"earliest", "latest"} else int(text)


def _formatting(parser: ToolParser, options: argparse.Namespace) -> dict[str, str]:
    formatting = properties(options.formatter_property, options.formatter_config)
    if unknown := formatting.keys() - _FORMATTER_KEYS:
        parser.unsupported(f"the property {min(unknown)}")
    for part in ("key", "value"):
        if name := getattr(options, f"{part}_deserializer") or formatting.get(f"{part}.deserializer"):
            if name not in _DESERIALIZERS:
                parser.unsupported(name)
            formatting[f"{part}.deserializer"] = name
    return formatting


def _reader_keywords(options: argparse.Namespace, settings: Mapping[str, str]) -> dict[str, Any]:
    """Kafka's defaults, where the SDK has others."""
    reset = "earliest" if options.from_beginning else settings.get("auto.offset.reset", "latest")
    if options.partition is None:
        selection = {"group": options.group or settings.get("group.id")}
    else:
        selection = {"group": None, "partitions": [options.partition]}
    return {
        **selection,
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
    target: Target, reader: Reader[Any, Any], options: argparse.Namespace, formatting: Mapping[str, str]
) -> None:
    now = asyncio.get_running_loop().time
    patience = math.inf if options.timeout_ms < 0 else options.timeout_ms / 1000
    count = 0
    deadline = now() + patience
    timestamp_types: dict[str, str] = {}
    try:
        while count != options.max_messages and now() < deadline:
            # A group commits all records that it has taken, so the last poll takes no more than it prints.
            most = _POLL_RECORDS if options.max_messages < 0 else options.max_messages - count
            records = await reader.poll(
                min(_POLL_SECONDS, max(0, deadline - now())), min(most, _POLL_RECORDS)
            )
            for record in records:
                if _is_on(formatting, "timestamp") and record.topic not in timestamp_types:
                    timestamp_types[record.topic] = await _timestamp_type(target, record.topic)
                try:
                    sys.stdout.buffer.write(
                        line_of(record, formatting, timestamp_types.get(record.topic, ""))
                    )
                except struct.error:
                    reason = f"the record at offset {record.offset} does not have the size of a number"
                    if not options.skip_message_on_error:
                        raise invalid(reason, "Choose another deserializer.") from None
                    complain(reason)
            if records:
                sys.stdout.buffer.flush()
                count = count + len(records)
                deadline = now() + patience
    finally:
        print(f"Processed a total of {count} messages", file=sys.stderr)


def line_of(record: ConsumerRecord[Any, Any], formatting: Mapping[str, str], timestamp_type: str) -> bytes:
    """A record as Kafka's DefaultMessageFormatter prints it. Raises struct.error."""
    null = os.fsencode(formatting.get("null.literal", "null"))

    def shown(data: bytes | None, part: str = "headers") -> bytes:
        layout = _DESERIALIZERS.get(formatting.get(f"{part}.deserializer", ""))
        if data is None or not layout or not _is_on(formatting, part):
            return null if data is None else data
        (number,) = struct.unpack(layout, data)
        return (java_double(number) if isinstance(number, float) else str(number)).encode()

    between_headers = os.fsencode(formatting.get("headers.separator", ","))
    fields = {
        "timestamp": f"{timestamp_type}:{record.timestamp}".encode(),
        "partition": f"Partition:{record.partition}".encode(),
        "offset": f"Offset:{record.offset}".encode(),
        "headers": between_headers.join(name.encode() + b":" + shown(data) for name, data in record.headers)
        or b"NO_HEADERS",
        "key": shown(record.raw_key, "key"),
        "value": shown(record.raw_value, "value"),
    }
    separator = os.fsencode(formatting.get("key.separator", "\t"))
    line = separator.join(text for name, text in fields.items() if _is_on(formatting, name))
    return line + os.fsencode(formatting.get("line.separator", "\n"))


def _is_on(formatting: Mapping[str, str], field: str) -> bool:
    return formatting.get(f"print.{field}", str(field == "value")).strip().lower() == "true"
