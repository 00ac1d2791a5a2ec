"""The judge's rule: a loss may repeat tasks, and skips no task but those that the loss has destroyed.

The SDK's workers run a queue. Each history has one loss of `LOSSES` between two bursts of tasks, and faults
of the network and the workers. The seed selects the loss, unless the scenario names it in `harms`.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cache, partial
from itertools import count
from typing import Any

from chaos.applications.ambient import make_time_and_chance_virtual
from chaos.applications.history import ApplicationHistory
from chaos.cluster.checks.committed_metadata import CommittedMetadata
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import KAFKA_PORT, Machine
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterResult
from chaos.damage.copies import log_directory, storage_of
from chaos.damage.storage import DamageableStorage
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, headers
from kraft.sdk.client import connect
from kraft.testing.virtual.simulation import FaultKind, Simulation, SimulationOptions
from logstore.disk.files import LOG, path_of
from metadata.image import SHARE_GROUP_STATE

LOSSES = ("end", "state", "batch", "cluster")
LOST_END, LOST_STATE, ROTTEN_BATCH, LOST_CLUSTER = LOSSES
"""The end of the tasks' log on all replicas; the queue's state; a batch of the only replica; all disks."""
COMPANIONS: Mapping[FaultKind, float] = {
    "network-split": 0.3,
    "slow-network": 0.3,
    "service-crash": 0.2,
    "service-stop": 0.2,
}
"""The faults that destroy no data, each with its share of the histories."""
TOPIC = "tasks"
BOOTSTRAP = f"any-broker:{KAFKA_PORT}"
BURST = (4, 12)
"""The fewest and the most tasks of a burst. Each task is a batch."""
STRIKES = 0.7
"""The share of the histories in which the tasks' leader dies at the first write of state after the loss."""
PAUSES = 0.7
"""The share of the histories in which the workers stand still from the loss until after the second burst."""
PATIENCE = 90.0
"""Seconds in which the workers must finish."""
_SEGMENT = path_of(log_directory(TOPIC, 0), 0, LOG)


class LossHistory(ApplicationHistory):
    """Runs one seed."""

    storage_class = DamageableStorage

    def __init__(self, seed: int, scenario: Scenario) -> None:
        rng = Plan(seed).chance("loss")
        self._rng = rng
        named: Any = scenario.rates.get("harms")
        self._loss: str = rng.choice(named or LOSSES)
        faults = frozenset(kind for kind, share in COMPANIONS.items() if rng.random() < share)
        super().__init__(seed, SimulationOptions(faults, 12.0, 4 * PATIENCE, 3, 1, {}))
        self._numbers = count()
        self._owed: dict[int, int] = {}
        """The offsets of the acknowledged tasks that no loss has destroyed."""
        self._done: set[int] = set()

    async def script(self, _: Simulation) -> None:
        """Raises ViolationError for a skipped task."""
        rng = self._rng
        is_rot = self._loss == ROTTEN_BATCH
        await self._send_burst()
        if not is_rot:  # the workers would finish the batch first
            self.service(self._work, instances=rng.choice((1, 2)))
        await asyncio.sleep(rng.uniform(3.0, 6.0))
        paused = [service.loop for service in self._faults.services.values() if rng.random() < PAUSES]
        for paused_loop in paused:
            paused_loop.pause()
        self._soon(self._lose)
        await asyncio.sleep(1.0)
        await self._send_burst()
        for paused_loop in paused:
            paused_loop.resume()
        if is_rot:
            self.service(self._work)
        elif rng.random() < STRIKES:
            await self._strike_at_state_write()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE):
                await self.until(lambda: self._owed.keys() <= self._done)
        if skipped := sorted(self._owed.keys() - self._done):
            raise ViolationError(f"after the loss of the {self._loss}, no worker gets the tasks {skipped}")

    async def _work(self) -> None:
        async with connect(BOOTSTRAP) as client:
            topic = client.topic(TOPIC, value=int)
            async with topic.queue("workers", deliver_delayed=False) as queue:
                await queue.handle(lambda task: self._done.add(task.value))

    async def _send_burst(self) -> None:
        left = self._rng.randint(*BURST)
        while left:
            with contextlib.suppress(KafkaError):
                async with connect(BOOTSTRAP) as client:
                    topic = client.topic(TOPIC, value=int)
                    replicas = 1 if self._loss == ROTTEN_BATCH else 3
                    await topic.create(partitions=1, replicas=replicas, exist_ok=True)
                    while left:
                        number = next(self._numbers)
                        self._owed[number] = (await topic.send(number)).offset
                        left -= 1
            await asyncio.sleep(0.2)

    # -- faults -----------------------------------------------------------------------------------

    def _soon(self, action: Callable[[], object], delay: float = 0.0) -> None:
        """Act outside the script's process."""
        self.simulator.call_at(self.simulator.now + delay, action)

    def _lose(self) -> None:
        self._faults.happened.append(f"lose-{self._loss}#0")
        self.timeline.event(f"the {self._loss} is lost")
        brokers = [machine for machine in self._machines.values() if not machine.is_controller]
        offset = self._rng.choice(list(self._owed.values()))
        if self._loss == ROTTEN_BATCH:
            for storage, position in _batches_at(brokers, offset):
                storage.rot(_SEGMENT, 8 * (position + BATCH_OVERHEAD))
            self._excuse(range(offset, offset + 1))
            return
        victims = list(self._machines.values()) if self._loss == LOST_CLUSTER else brokers
        for machine in victims:
            machine.crash(power_lost=False)
        if self._loss == LOST_END:
            for storage, position in _batches_at(brokers, offset):
                storage.shorten(_SEGMENT, position)
            self._excuse(range(offset, max(self._owed.values()) + 1))
        elif self._loss == LOST_STATE:
            for storage in map(storage_of, brokers):
                for path in [path for path in storage.paths() if f"/{SHARE_GROUP_STATE}-" in path]:
                    storage.remove_for_good(path)
        else:
            for machine in victims:
                machine.replace_disk()
            self.metadata = CommittedMetadata(self.simulator.checks, lambda *_: None)
            self._owed.clear()
        for machine in victims:
            self._faults.revive(machine)

    def _excuse(self, offsets: Collection[int]) -> None:
        self._owed = {number: offset for number, offset in self._owed.items() if offset not in offsets}

    async def _strike_at_state_write(self) -> None:
        """Kill the tasks' leader while it loads the queue's state, so that the next leader repeats that."""
        before = self._state_size()
        deadline = self.now + 10.0
        while self._state_size() <= before:
            if self.now > deadline:
                return
            await asyncio.sleep(self._shape.latency / 4)
        partition = self.image.topics.partition(TOPIC, 0)
        if partition is not None and partition.has_leader:
            leader = self._machines[partition.leader]
            self._soon(partial(leader.crash, power_lost=False))
            self._soon(partial(self._faults.revive, leader), self._rng.uniform(0.1, 1.0))

    def _state_size(self) -> int:
        """The records of all queues' states."""
        entries = (entry for entry in self.image.topics.partitions() if entry.topic.name == SHARE_GROUP_STATE)
        leaders = (
            self.replica(entry.partition.leader, (entry.topic.topic_id.bytes, entry.number))
            for entry in entries
        )
        return sum(leader.log.end_offset for leader in leaders if leader is not None)


def _batches_at(brokers: Collection[Machine], offset: int) -> Iterator[tuple[DamageableStorage, int]]:
    """Each disk that has the task of this offset, with the position of the task's batch."""
    for storage in map(storage_of, brokers):
        for position, header in headers(storage.content(_SEGMENT) if storage.exists(_SEGMENT) else b""):
            if header.base_offset == offset:
                yield storage, position


_make_virtual = cache(make_time_and_chance_virtual)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`. Changes the interpreter, so the caller must be a fork."""
    _make_virtual()
    history = LossHistory(seed, scenario)
    report = history.run_test(history.script)
    return history.result(report and report.partition("\n")[0])
