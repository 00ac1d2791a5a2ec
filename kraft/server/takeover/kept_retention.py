"""Stores the defaults that have kept Kafka's records, since a later start may lack the settings.

They go into the metadata, so they also hold for a broker that joins later, and after a restore.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple, cast

from logstore.config import UNLIMITED
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, value_of
from metadata.configs.takeover_keys import KEPT_POLICY, KEPT_RETENTION
from metadata.records import CLUSTER_DEFAULT, ConfigRecord, ConfigResourceType


class BrokerRetention(NamedTuple):
    """The `retention.ms` and `cleanup.policy` that a broker's own settings give to a topic."""

    retention_ms: int
    policy: tuple[str, ...]

    @classmethod
    def of(cls, static: Mapping[str, str]) -> BrokerRetention:
        layers = ConfigLayers(static=static)
        return cls(
            retention_ms=cast("int", value_of(TOPIC_KEYS["retention.ms"], layers)),
            policy=cast("tuple[str, ...]", value_of(TOPIC_KEYS["cleanup.policy"], layers)),
        )


def kept_retention(brokers: Collection[BrokerRetention]) -> Iterator[ConfigRecord]:
    """The records for what keeps more than the defaults. If the brokers differ, the most is kept."""
    times = {broker.retention_ms for broker in brokers}
    if UNLIMITED in times:
        yield _record(KEPT_RETENTION, str(UNLIMITED))
    elif max(times, default=0) > BrokerRetention.of({}).retention_ms:
        yield _record(KEPT_RETENTION, str(max(times)))
    policies = {broker.policy for broker in brokers}
    if any("delete" not in policy for policy in policies):
        all_compact = all("compact" in policy for policy in policies)
        yield _record(KEPT_POLICY, "compact" if all_compact else "")


def _record(name: str, value: str) -> ConfigRecord:
    return ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, name, value)
