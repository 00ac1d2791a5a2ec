"""Lets a queue's dead letter topic take the dead letters of large tasks."""

from collections.abc import Sequence

from kraft.client.producing.batches import headers_size, record_size
from kraft.client.sharing.deliveries import Delivery
from kraft.sdk.flows.side_topics import REASON_BYTES, SideTopics
from kraft.sdk.runtime import ClientRuntime


def make_room(runtime: ClientRuntime, dead_letter: str | None, deliveries: Sequence[Delivery]) -> None:
    """Raise the limit of the topic `dead_letter` in the background, if new deliveries need that.

    The broker keeps a dead letter that is too large, and writes the dead letter when the limit has risen.
    """
    if dead_letter is not None and deliveries:
        task = max(deliveries, key=lambda delivery: len(delivery.value or b""))
        size = record_size(task.key, task.value) + headers_size(list(task.headers))
        runtime.part(SideTopics).fit_soon(dead_letter, task.partition.topic, size, extra_bytes=REASON_BYTES)
