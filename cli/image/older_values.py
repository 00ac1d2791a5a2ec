"""Replaces values that Kafka 3 accepts and Kafka 4 refuses, since most files name an image of Kafka 3."""

from typing import Final

from msgspec.structs import replace

from cli.image.settings import Settings, text_of
from kraft.server.config import Setting
from metadata.configs.topic_keys import MIN_SEGMENT_BYTES

_SEGMENT_BYTES: Final = "log.segment.bytes"
_OLD_MIN_SEGMENT_BYTES: Final = 14


def with_current_limits(given: Settings) -> tuple[dict[str, Setting], list[str]]:
    """The settings with the nearest valid values, and a warning for each change."""
    text = text_of(given, _SEGMENT_BYTES)
    is_small_number = text.isdecimal() and len(text) <= len(str(MIN_SEGMENT_BYTES))
    if not is_small_number or not _OLD_MIN_SEGMENT_BYTES <= int(text) < MIN_SEGMENT_BYTES:
        return dict(given), []
    setting = given[_SEGMENT_BYTES]
    warning = (
        f"{setting.origin}: {_SEGMENT_BYTES}={text} becomes {MIN_SEGMENT_BYTES}, the minimum since Kafka 4. "
        "For smaller segments, give a topic internal.segment.bytes."
    )
    return {**given, _SEGMENT_BYTES: replace(setting, text=str(MIN_SEGMENT_BYTES))}, [warning]
