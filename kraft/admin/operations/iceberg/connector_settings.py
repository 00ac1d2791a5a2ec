"""Checks the settings that Kafka Connect has stored for the Debezium connectors of Iceberg tables.

The stored settings include passwords, so no value leaves this module.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final, NamedTuple

import msgspec

from kraft.admin.operations.errors import OperationError, translated
from kraft.admin.operations.records.scanning.range_reader import RangeReader, ReadTrail, fetch_size
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.client.cluster import CachedTopic

_MAX_TOPICS: Final = 10
_MAX_BYTES: Final = 32 << 20
_KEY_PREFIX: Final = b"connector-"
_PLACEHOLDER: Final = "__debezium_unavailable_value"
_REPLACES_NULL: Final = "value.converter.replace.null.with.default"
_CHECKED: Final = ("skipped.operations", "unavailable.value.placeholder", "value.converter", _REPLACES_NULL)


class _Connector(msgspec.Struct):
    properties: dict[str, str | None]


class ConnectorCheck(NamedTuple):
    """A line for each wrong setting, and the topics whose connectors' settings are not known."""

    mistakes: Sequence[str] = ()
    unchecked: Sequence[str] = ()


async def check_connectors(
    target: Target, topics: Sequence[CachedTopic], captured: Sequence[str]
) -> ConnectorCheck:
    """Check the connectors that feed the `captured` topics."""
    connectors = await _connectors_of(target, topics, captured)

    def is_checked(topic: str) -> bool:
        feeding = [settings for _, settings in connectors if _feeds(settings, topic)]
        return bool(feeding) and all(map(_shows_all_settings, feeding))

    return ConnectorCheck(
        [
            f"the connector {name} {mistake}"
            for name, settings in connectors
            for mistake in _mistakes(settings)
        ],
        [topic for topic in captured if not is_checked(topic)],
    )


async def _connectors_of(
    target: Target, topics: Sequence[CachedTopic], captured: Sequence[str]
) -> list[tuple[str, dict[str, str]]]:
    """The name and the settings of each connector that feeds one of the `captured` topics.

    Connect's config topic is known by its name and its single partition. Two such topics may use one name.
    """
    if not captured:
        return []
    candidates = [topic for topic in topics if "config" in topic.name.lower() and len(topic.partitions) == 1]
    found = await asyncio.gather(*(_connectors(target, topic) for topic in candidates[:_MAX_TOPICS]))
    return [
        (name, settings)
        for connectors in found
        for name, settings in connectors.items()
        if any(_feeds(settings, topic) for topic in captured)
    ]


def _feeds(settings: Mapping[str, str], topic: str) -> bool:
    is_debezium = settings.get("connector.class", "").startswith("io.debezium.")
    return is_debezium and topic.startswith(f"{settings.get('topic.prefix')}.")


def _shows_all_settings(settings: Mapping[str, str]) -> bool:
    """A value such as `${env:NAME}` is known only to the worker, and so is a converter that is not named."""
    return "value.converter" in settings and not any("${" in settings.get(key, "") for key in _CHECKED)


def _mistakes(settings: Mapping[str, str]) -> Iterator[str]:
    skipped = {operation.strip() for operation in settings.get("skipped.operations", "t").split(",")}
    if skipped & {"c", "u", "d", "t"}:
        yield "needs skipped.operations=none"
    has_json_converter = settings.get("value.converter", "").endswith("JsonConverter")
    if has_json_converter and settings.get(_REPLACES_NULL, "true").lower() == "true":
        yield f"needs {_REPLACES_NULL}=false"
    placeholder = settings.get("unavailable.value.placeholder", _PLACEHOLDER)
    if placeholder != _PLACEHOLDER and "${" not in placeholder:
        yield "must not set unavailable.value.placeholder"


async def _connectors(target: Target, topic: CachedTopic) -> dict[str, dict[str, str]]:
    """The current settings by connector. Empty unless the whole topic can be read."""
    connectors = {}
    with suppress(OperationError), translated(), suppress(TimeoutError):
        for name, value in (await asyncio.wait_for(_latest(target, topic), target.broker_timeout)).items():
            with suppress(msgspec.DecodeError):  # a deleted connector, or a topic of another program
                settings = msgspec.json.decode(value, type=_Connector).properties
                connectors[name] = {key: text.strip() for key, text in settings.items() if text is not None}
    return connectors


async def _latest(target: Target, topic: CachedTopic) -> dict[str, bytes]:
    (start,) = (await list_offsets(target, [topic], EARLIEST)).complete().values()
    (end,) = (await list_offsets(target, [topic], LATEST, committed_only=True)).complete().values()
    values = {}
    size = 0
    async with aclosing(RangeReader(target, topic, fetch_size(1), ReadTrail())) as reader:
        reader.read(0, range(start, end))
        while reader.unread:
            for part in await reader.poll():
                if (size := size + part.size) > _MAX_BYTES:
                    return {}
                for record in (record for step in part.steps() for record in step):
                    if record.key and record.key.startswith(_KEY_PREFIX):
                        name = record.key.removeprefix(_KEY_PREFIX).decode(errors="replace")
                        values[name] = record.value or b""
    return values
