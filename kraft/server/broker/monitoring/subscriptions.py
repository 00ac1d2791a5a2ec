"""Matches clients against the `client-metrics` config resources (KIP-714)."""

import zlib
from collections.abc import Iterable, Mapping
from typing import Final, cast
from uuid import UUID

import msgspec

from coordinator.patterns import compiling, matching
from coordinator.work import Work
from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.client_metrics_keys import CLIENT_METRICS_KEYS
from metadata.configs.keys import resolve_client_metrics
from metadata.image import ConfigResource, ConfigsImage
from metadata.records import ConfigResourceType

ALL_METRICS: Final = "*"
_DEFAULT_INTERVAL_MS: Final = cast("int", CLIENT_METRICS_KEYS["interval.ms"].default)
_PARSING_COST: Final = 20
"""Microseconds to parse the values of one subscription."""


class WantedMetrics(msgspec.Struct, frozen=True):
    """The union of the subscriptions that match one client."""

    prefixes: tuple[str, ...]
    interval_ms: int

    def subscription_id(self, instance_id: UUID) -> int:
        """An int32 that changes with the subscriptions. All brokers compute the same id."""
        return zlib.crc32(msgspec.json.encode((self, instance_id))) >> 1

    def includes(self, name: str) -> bool:
        """Whether the client was asked for this metric."""
        return self.prefixes == (ALL_METRICS,) or name.startswith(self.prefixes)


class MetricsSubscriptions:
    """Finds the subscriptions among all configs, once for each version of the configs."""

    def __init__(self) -> None:
        self._version: object = None
        self._found: list[Mapping[str, str]] = []

    def of(self, configs: ConfigsImage) -> list[Mapping[str, str]]:
        """The values of each subscription."""
        if configs.version is not self._version:
            self._version = configs.version
            wanted = ConfigResourceType.CLIENT_METRICS
            self._found = [configs.of(ConfigResource(wanted, name)) for name in configs.names(wanted)]
        return self._found


def wanted_of(client: Mapping[str, str], subscriptions: Iterable[Mapping[str, str]]) -> Work[WantedMetrics]:
    """Merge the subscriptions that match a client. `client` has a value for each selector."""
    prefixes: set[str] = set()
    interval_ms = _DEFAULT_INTERVAL_MS
    for values in subscriptions:
        yield _PARSING_COST
        if (yield from _matches(client, values.get("match", ""))):
            resolved = resolve_client_metrics(values)
            prefixes.update(cast("tuple[str, ...]", resolved["metrics"].value))
            interval_ms = min(interval_ms, cast("int", resolved["interval.ms"].value))
    return WantedMetrics((ALL_METRICS,) if ALL_METRICS in prefixes else tuple(sorted(prefixes)), interval_ms)


def check_patterns(match: str) -> Work[None]:
    """Raise KafkaError(INVALID_CONFIG) if a value of the key `match` has an invalid regular expression."""
    try:
        for pattern in _patterns(match).values():
            yield from compiling(pattern)
    except KafkaError as error:
        raise KafkaError(ErrorCode.INVALID_CONFIG, error.message) from None


def _matches(client: Mapping[str, str], match: str) -> Work[bool]:
    try:
        for selector, pattern in _patterns(match).items():
            if not (yield from matching(pattern, [client[selector]])):
                return False
    except KafkaError:
        return False  # earlier releases stored patterns without a check
    return True


def _patterns(match: str) -> dict[str, str]:
    items = (item.partition("=") for item in match.split(","))
    return {selector.strip(): pattern.strip() for selector, equals, pattern in items if equals}
