"""Checks that a partition with a healthy majority takes writes within ten seconds of a disconnect.

The trial begins in a converged cluster, and the disconnect of one node is its only fault. The disconnect
lasts until the trial ends. A partition has a *healthy majority* if the other nodes include

- most of its replicas, and at least `min.insync.replicas` of them, and
- most of the controllers.

A leader that loses only its clients is healthy to every node, so its partitions are not probed. Nor are the
partitions that the automatic preferred election may give to that broker during the trial.
"""

import random
from collections.abc import Sequence
from typing import NamedTuple

from chaos.cluster.clients.clients import ClientContext, Writer
from chaos.cluster.machines.disconnects import CONTROLLER_DISCONNECTS, Disconnect
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions
from metadata.image import PartitionImage

WRITE_BOUND = 10.0
"""Virtual seconds within which each record must be acknowledged."""
SECOND_ROUND = 3.0
"""Seconds after the disconnect. The first records may pass, and the harm may come at a timeout."""


class DisconnectTrial(NamedTuple):
    """A disconnect of `node`, and the numbers of the partitions that must take writes."""

    node: int
    role: str
    disconnect: Disconnect
    partitions: tuple[int, ...]


def draw_trial(
    rng: random.Random,
    partitions: Sequence[PartitionImage],
    min_isr: int,
    active_controller: int | None,
    disconnects: Sequence[Disconnect],
) -> DisconnectTrial:
    """Choose a fault, mostly of a leader. `active_controller` is None if the quorum cannot spare a node."""
    disconnect = rng.choice(disconnects)
    aim = rng.random()
    target = rng.choice(partitions)
    if aim < 0.3 and active_controller is not None and disconnect in CONTROLLER_DISCONNECTS:
        node = active_controller
        role = "controller"
    elif aim > 0.8 or disconnect is Disconnect.CLIENTS:
        node = rng.choice([broker_id for broker_id in target.replicas if broker_id != target.leader])
        role = "follower"
    else:
        node = target.leader
        role = "leader"

    def must_take_writes(partition: PartitionImage) -> bool:
        healthy = len(set(partition.isr) - {node})
        is_hidden = disconnect is Disconnect.CLIENTS and node in (
            partition.leader,
            partition.preferred_leader,
        )
        return healthy >= min_isr and 2 * healthy > len(partition.replicas) and not is_hidden

    probed = tuple(number for number, state in enumerate(partitions) if must_take_writes(state))
    return DisconnectTrial(node, role, disconnect, probed)


class Prober(Writer):
    """Writes one record to each partition on demand, with `acks=all` and one producer.

    Like librdkafka, the producer trusts a leader until the leader returns an error or closes the connection.
    """

    _producer: IdempotentProducer

    def __init__(self, context: ClientContext, number: int, partitions: Sequence[int]) -> None:
        super().__init__(context, number)
        self._partitions = partitions
        self._rounds = 0

    async def work(self, cluster: ClusterClient) -> None:
        options = ProducerOptions(stall_check=6 * WRITE_BOUND)
        async with IdempotentProducer(
            cluster, options, on_acknowledged=self._acknowledged, clock_ms=self.now_ms
        ) as self._producer:
            await self.stopping.wait()

    def probe(self, partitions: Sequence[int] | None = None) -> None:
        """Send a round of records, by default to all partitions of the prober."""
        self._rounds += 1
        self.loop.call_soon(lambda: self.loop.create_task(self._round(partitions or self._partitions)))

    async def _round(self, partitions: Sequence[int]) -> None:
        for partition in partitions:
            await self._send(self._producer, partition, 1)
        await self._producer.flush()
        self._rounds -= 1

    def is_answered(self) -> bool:
        """Whether all records are acknowledged."""
        return not self._rounds
