"""Creates and deletes topics of a thousand partitions alongside the clients' topics."""

from random import Random

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.stage import Stage
from kafkawire.errors import ErrorCode, KafkaError

PARTITIONS = 1000
MAX_REPLICAS = 3


async def create_big_topic(stage: Stage, rng: Random, partitions: int = PARTITIONS) -> str:
    """Create a topic with many partitions and return its unique name."""
    topic = f"big-{rng.getrandbits(48):012x}"
    replicas = min(MAX_REPLICAS, len(stage.brokers))
    try:
        await stage.observer.admin.create_topic(topic, partitions=partitions, replication_factor=replicas)
    except KafkaError as error:
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:  # an earlier response was lost
            raise
    return topic


async def delete_big_topic(stage: Stage, topic: str) -> None:
    """Delete a topic made by `create_big_topic`."""
    try:
        await stage.observer.admin.delete_topic(topic)
    except KafkaError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # as above
            raise


class BigTopics(Nemesis):
    """Creates a topic of a thousand partitions and deletes it, half of the time before it is in sync."""

    name = "big-topics"
    hold = (0.5, 3.0)

    async def inject(self) -> str:
        """Create the topic."""
        self._topic = await create_big_topic(self.stage, self.rng)
        waits = self.rng.random() < 0.5
        if waits:
            await self.stage.observer.until_in_sync(self._topic)
        return f"{self._topic} of {PARTITIONS:,} partitions{', all in sync' if waits else ''}"

    async def heal(self) -> None:
        """Delete the topic."""
        await delete_big_topic(self.stage, self._topic)
