"""Waits until a new topic has reached every broker."""

import asyncio

from interop.shared.reporting import Deadline
from kafkawire.apis import ApiKey
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.cluster import ClusterClient

PAUSE = 0.02


def wait_for_topic(bootstrap: str, topic: str) -> None:
    """Wait until each broker knows the topic. Raises Unexpected after the deadline.

    Brokers apply metadata independently, as in Kafka. A new consumer may ask a broker that is behind, and
    librdkafka then reports UNKNOWN_TOPIC_OR_PARTITION. Most libraries cannot ask one particular broker, so
    this function uses kraft's own client.
    """
    # With a factory, the runner leaves the thread's current event loop to aiokafka's script.
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        runner.run(_ask_each_broker(bootstrap, topic))


async def _ask_each_broker(bootstrap: str, topic: str) -> None:
    deadline = Deadline()
    async with ClusterClient(bootstrap) as cluster:
        for broker in (await cluster.metadata([])).brokers:
            while deadline.left(f"{topic} on broker {broker.node_id}"):
                response = await cluster.call(broker.node_id, ApiKey.METADATA, MetadataRequest((topic,)))
                if not response.topics[0].error_code:
                    break
                await asyncio.sleep(PAUSE)
