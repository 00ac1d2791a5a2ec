"""Tells the active controller the sizes of this broker's replicas, while the autopilot needs them."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.steps import Steps
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.stepping.steps import in_chunks
from kraft.server.stepping.turns import Turns
from metadata.autopilot.settings import is_engaged
from metadata.calls import REPLICA_SIZES, SizeReport
from metadata.configs.autopilot_keys import STABILIZATION
from metadata.serde import to_wire
from replication.partition import LocalReplica

INTERVALS: Final = (0.5, 5.0)
"""The least and the most seconds between two reports. `autopilot.stabilization.ms` chooses."""
TIMEOUT: Final = 5.0
MAX_REPORTED: Final = 10_000
"""Replicas in one report. The smallest are left out."""


async def report_sizes(
    replicas: Iterable[LocalReplica],
    metadata: MetadataCache,
    controller: ControllerClient,
    configuration: BrokerConfiguration,
    turns: Turns,
) -> None:
    """Report until cancelled."""
    least, most = INTERVALS
    while True:
        while not is_engaged(metadata.image):
            await metadata.changed()
        report = await turns.finish(_measure(tuple(replicas)))
        with contextlib.suppress(KafkaError):  # the next report follows soon
            await controller.call_method(REPLICA_SIZES, to_wire(report), TIMEOUT)
        await asyncio.sleep(
            min(most, max(least, configuration.current(metadata.image, STABILIZATION.name) / 1000))
        )


def _measure(replicas: tuple[LocalReplica, ...]) -> Steps[SizeReport]:
    found: list[tuple[int, str, int]] = []
    sizes: dict[str, dict[int, int]] = {}

    def measure(some: list[LocalReplica]) -> None:
        found.extend((size, replica.topic, replica.index) for replica in some if (size := replica.log.size))

    def arrange(some: list[tuple[int, str, int]]) -> None:
        for size, topic, index in some:
            sizes.setdefault(topic, {})[index] = size

    yield from in_chunks(measure, replicas)
    yield from in_chunks(arrange, found if len(found) <= MAX_REPORTED else sorted(found)[-MAX_REPORTED:])
    return SizeReport(sizes)
