"""Reads the subscribed topics from consumers' JoinGroup metadata.

    version int16 · [topic string] · …

Every version of `ConsumerProtocolSubscription` starts like this. Clients write the metadata, so the bytes may
be malformed.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final

from kafkawire.codec.reader import Reader
from kafkawire.errors import KafkaError

CONSUMER_PROTOCOL_TYPE = "consumer"

_VERSION_SIZE: Final = 2
_NEGATIVE: Final = 0x80
"""A first byte of at least this value means a negative version."""


def subscribed_topics(members: Iterable[bytes]) -> frozenset[str] | None:
    """The subscribed topics in the consumers' metadata; None if any metadata is unreadable.
    Members mostly list the same topics in the same order. Identical lists are parsed once."""
    topics: set[str] = set()
    before = b""
    for metadata in members:
        if before and metadata.startswith(before, _VERSION_SIZE) and metadata[0] < _NEGATIVE:
            continue
        reader = Reader(memoryview(metadata), compact=False)
        try:
            if reader.int16() < 0:
                return None
            topics.update(reader.string() for _ in reader.items())
        except (IndexError, struct.error, UnicodeDecodeError, KafkaError):
            return None
        before = metadata[_VERSION_SIZE : reader.position]
    return frozenset(topics)
