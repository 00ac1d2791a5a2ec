"""The keys that configure a queue, and the brokers' rules for dead letter topics."""

from contextlib import suppress
from typing import Final, NamedTuple

from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target

LOCK_DURATION: Final = "share.record.lock.duration.ms"
DELIVERY_LIMIT: Final = "share.delivery.count.limit"
BACKOFF: Final = "share.redelivery.backoff.ms"
MAX_BACKOFF: Final = "share.redelivery.backoff.max.ms"
DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
COPIES_RECORDS: Final = "errors.deadletterqueue.copy.record.enable"
TAKES_DEAD_LETTERS: Final = "errors.deadletterqueue.group.enable"
"""The key of a topic. All other keys are those of a group."""
QUEUE_KEYS: Final = (
    LOCK_DURATION,
    DELIVERY_LIMIT,
    BACKOFF,
    MAX_BACKOFF,
    "share.partition.max.record.locks",
    "share.isolation.level",
    DEAD_LETTER_TOPIC,
    COPIES_RECORDS,
)
"""The keys that the views show. `kraft configs get --group` shows all keys."""
_PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"
_AUTO_CREATE: Final = "errors.deadletterqueue.auto.create.topics.enable"


class DeadLetterRules(NamedTuple):
    """The start of each dead letter topic's name, and whether brokers create such topics; None if unknown."""

    prefix: str = ""
    creates_topics: bool | None = None


async def dead_letter_rules(target: Target) -> DeadLetterRules:
    """The rules of one broker. Without DESCRIBE_CONFIGS on the cluster, no rule is known."""
    with suppress(OperationError):
        broker = str(min(target.cluster.brokers, default=0))
        found = await describe_configs(target, ConfigScope.BROKER, [broker], (_PREFIX, _AUTO_CREATE))
        values = found.resources[0].values()
        return DeadLetterRules(values.get(_PREFIX, ""), values.get(_AUTO_CREATE) == "true")
    return DeadLetterRules()
