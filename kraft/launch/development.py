"""The settings that `kraft-node dev` and the test kit share."""

from collections.abc import Mapping
from typing import Final

DEVELOPMENT_SETTINGS: Final = {
    "auto.create.topics.describe.enable": "true",
    "create.topics.propagation.wait.ms": "1000",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "group.share.assignment.interval.ms": "0",
    "group.consumer.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "200",
    "group.consumer.min.heartbeat.interval.ms": "10",
    "group.share.min.heartbeat.interval.ms": "10",
    "group.min.session.timeout.ms": "100",
    "group.share.min.session.timeout.ms": "100",
    "group.share.min.record.lock.duration.ms": "1000",
    "fetch.max.idle.ms": "50",
    "broker.heartbeat.interval.ms": "200",
}
"""These shorten first uses, rebalances, the closing of consumers, and healing."""

KAFKA_TIMINGS: Final = {"short.waits.enable": "false"}
"""With the production defaults, this gives clients Kafka's waits and the errors of a first use."""

NO_WAITS_FOR_SYNCS: Final = {"log.flush.single.copy.enable": "false"}
"""A cluster for development need not survive a power loss."""


def timing_settings(*, kafka_timings: bool) -> Mapping[str, str]:
    """The defaults of a cluster for development. The user's settings win over them."""
    timings = KAFKA_TIMINGS if kafka_timings else DEVELOPMENT_SETTINGS
    return timings | NO_WAITS_FOR_SYNCS
