"""`kafka-get-offsets`: the offsets of partitions at a time, or at an end of their logs."""

import argparse
import re
import sys
from collections.abc import Container
from typing import Final

from cli.image.tools.frame import ToolParser, run_connected, topic_pattern
from kafkawire.versions import offset_positions
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import list_offsets

_POSITIONS: Final = {
    "latest": offset_positions.LATEST,
    "earliest": offset_positions.EARLIEST,
    "max-timestamp": offset_positions.MAX_TIMESTAMP,
    "earliest-local": offset_positions.EARLIEST_LOCAL,
    "latest-tiered": offset_positions.LATEST_TIERED,
    "earliest-pending-upload": offset_positions.EARLIEST_PENDING_UPLOAD,
}
_ALL: Final = range(2**31)


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("kafka-get-offsets", "kraft topics describe")
    parser.add_connection(address_synonyms=["--broker-list"])
    parser.add_argument("--topic", metavar="REGEX")
    parser.add_argument("--partitions", type=numbers, metavar="0,1")
    parser.add_argument("--topic-partitions", metavar="REGEX:1,REGEX:0-3")
    parser.add_argument("--time", type=time, default="latest", metavar="|".join(("MS", *_POSITIONS)))
    parser.add_switches("exclude-internal-topics")
    options = parser.read(arguments)
    parser.refuse_beside(options, "topic-partitions", ("topic", "partitions"))

    async def work(target: Target) -> None:
        rules = _rules(options)
        topics = await fetch_topics(target)
        chosen = [
            (topic.name, partition.index)
            for topic in topics
            if not (topic.internal and options.exclude_internal_topics)
            for partition in topic.partitions
            if any(pattern.fullmatch(topic.name) and partition.index in indexes for pattern, indexes in rules)
        ]
        if not chosen:
            raise invalid("Could not match any topic-partitions with the specified filters")
        found = await list_offsets(target, topics, options.time, partitions=chosen)
        for name, index in sorted(chosen, key=lambda key: f"{key[0]}-{key[1]}"):
            if error := found.failures.get((name, index)):
                skipped = f"Skip getting offsets for topic-partition {name}-{index}"
                print(f"{skipped} due to error: {error.reason}", file=sys.stderr)
            elif found.offsets[name, index] >= 0:
                print(f"{name}:{index}:{found.offsets[name, index]}")

    return run_connected(options, work)


def numbers(text: str) -> set[int]:
    """The numbers of a list with commas. Raises ValueError."""
    return {int(number) for number in text.split(",") if number}


def time(text: str) -> int:
    """The timestamp of ListOffsets for --time. Raises ValueError."""
    return _POSITIONS.get(text) or int(text)


def _rules(options: argparse.Namespace) -> list[tuple[re.Pattern[str], Container[int]]]:
    """Patterns of topics, each with its partitions. A range leaves out its upper end."""
    if options.topic_partitions is None:
        return [(topic_pattern(options.topic or ".*"), options.partitions or _ALL)]
    rules: list[tuple[re.Pattern[str], Container[int]]] = []
    for text in options.topic_partitions.split(","):
        if not (found := re.fullmatch(r"([^:]*)(?::(?:([0-9]*)|([0-9]*)-([0-9]*)))?", text)):
            raise invalid(f"Invalid rule specification: {text}")
        indexes = [int(found[2])] if found[2] else range(int(found[3] or 0), int(found[4] or _ALL.stop))
        rules.append((topic_pattern(found[1] or ".*"), indexes))
    return rules
