"""Reads the subscribed topics from consumers' JoinGroup metadata.

    version int16 · [topic string] · …

Every version of `ConsumerProtocolSubscription` starts like this. Clients write the metadata, so the bytes may
be malformed.
"""

import struct
from collections.abc import Iterable
from typing import Final

from kafkawire.codec.reader import FieldReader
from kafkawire.errors import KafkaError

CONSUMER_PROTOCOL_TYPE = "consumer"

MAX_PARSED_TOPICS: Final = 10_000
"""Topic names that one rebalance parses. A group with more names counts as using every topic."""

_VERSION_SIZE: Final = 2
_COUNT_END: Final = 6
_NEGATIVE: Final = 0x80
"""A first byte of at least this value means a negative version."""


def topic_count(metadata: bytes) -> int:
    """The number of topic names, without parsing them; 0 if the metadata cannot hold that many."""
    count = int.from_bytes(metadata[_VERSION_SIZE:_COUNT_END])
    return count if count <= len(metadata) else 0


def subscribed_topics(members: Iterable[bytes]) -> frozenset[str] | None:
    """The subscribed topics in the consumers' metadata; None if they are unreadable, or too many.

    Members mostly list the same topics in the same order. Identical lists are parsed once."""
    topics: set[str] = set()
    before = b""
    parsed = 0
    for metadata in members:
        if before and metadata.startswith(before, _VERSION_SIZE) and metadata[0] < _NEGATIVE:
            continue
        parsed += topic_count(metadata)
        if parsed > MAX_PARSED_TOPICS:
            return None
        reader = FieldReader(memoryview(metadata), compact=False)
        try:
            if reader.int16() < 0:
                return None
            topics.update(reader.string() for _ in reader.items())
        except IndexError, struct.error, UnicodeDecodeError, KafkaError:
            return None
        before = metadata[_VERSION_SIZE : reader.position]
    return frozenset(topics)
