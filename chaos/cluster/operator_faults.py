"""Faults that need an operator: replicas that stay away or are drained and then lead, and throttles."""

import random
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from chaos.cluster.clients.operator_client import ALL_BROKERS, TOPIC_RESOURCE, ConfigTarget, OperatorClient
from chaos.cluster.faults import Faults
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.plan import TOPIC
from kafkawire.aliases import PartitionName

AWAY = (3.0, 7.0)
"""Seconds. Long enough for two cleanings with `delete.retention.ms` between them."""
WAIT_TIMEOUT = 4.0
"""Seconds that the operator waits for a reassignment, or for a replica to catch up."""
THROTTLED = (2.0, 10.0)
"""Seconds."""
REPLICATION_RATES = (500, 5_000, 50_000)
CLEANER_RATES = (100, 2_000, 20_000)
"""Bytes per second."""
CLEANER_RATE = "log.cleaner.io.max.bytes.per.second"
THROTTLE_KEYS = ("leader.replication.throttled.rate", "follower.replication.throttled.rate", CLEANER_RATE)
TOPICS = ("accounts", "orders", "copies", "__consumer_offsets", "__transaction_state")
"""The topics that the operator moves and throttles. No client deletes them."""

ReplicaLists = dict[PartitionName, tuple[int, ...]]


class OperatorFaults(Faults):
    """Adds faults in several steps. The steps are jobs of the `operator`."""

    KINDS = ("stay-away", "drain", "throttle", "throttle-cleaner", "move-logs", "min-isr")
    operator: OperatorClient

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._busy: set[str] = set()
        self._actions |= {
            "stay-away": self._stay_away,
            "drain": self._drain,
            "throttle": self._throttle,
            "throttle-cleaner": self._throttle_cleaner,
            "min-isr": self._change_min_isr,
        }

    def _take_on(self, subject: str, job: Callable[[], Awaitable[None]]) -> None:
        """Start a job. The subject is busy until the job ends."""

        async def run() -> None:
            await job()
            self._busy.remove(subject)

        self._busy.add(subject)
        self.operator.take_on(run)

    # -- replicas ---------------------------------------------------------------------------------

    def _absentee(self) -> Machine | None:
        up = self._brokers()
        if not up or "replicas" in self._busy or self._loss_budget.is_spent():
            return None
        return self._rng.choice(up)

    def _stay_away(self) -> str | None:
        """Keep a broker down for longer than `delete.retention.ms`. Then let the broker lead."""
        victim = self._absentee()
        rng = self._rng
        if victim is None:
            return None
        self._keep_down(victim, cleanly=rng.random() < 0.5)

        async def job() -> None:
            await self.operator.wait(rng.uniform(*AWAY))
            self._release(victim)
            await self._let_lead(victim.node_id, self._replicas_on(victim.node_id))

        self._take_on("replicas", job)
        return str(victim.node_id)

    def _drain(self) -> str | None:
        """Move the replicas off a running or stopped broker. Later move them back, and let them lead."""
        victim = self._absentee()
        rng = self._rng
        if victim is None:
            return None
        is_down = rng.random() < 0.6
        if is_down:
            self._keep_down(victim, cleanly=rng.random() < 0.5)
        self._take_on("replicas", partial(self._drain_and_return, victim, rng))
        return f"{victim.node_id} {'down' if is_down else 'up'}"

    async def _drain_and_return(self, victim: Machine, rng: random.Random) -> None:
        broker_id = victim.node_id
        operator = self.operator
        before = self._replicas_on(broker_id)
        brokers = operator.context.bootstrap
        spares = brokers if rng.random() < 0.5 else ()
        await operator.reassign(
            {
                name: [other for other in dict.fromkeys((*replicas, *spares)) if other != broker_id]
                for name, replicas in before.items()
            }
        )
        await operator.wait(rng.choice((0.0, WAIT_TIMEOUT)), lambda: not self._replicas_on(broker_id))
        self._release(victim)
        await operator.wait(rng.uniform(*AWAY))
        await self._let_lead(broker_id, before)

    def _replicas_on(self, broker_id: int) -> ReplicaLists:
        """The replicas of the broker's partitions, except for partitions that are being moved."""
        return {
            (entry.topic.name, entry.number): tuple(entry.partition.replicas)
            for entry in self._image().topics.partitions()
            if entry.topic.name in TOPICS
            and broker_id in entry.partition.replicas
            and not (entry.partition.adding or entry.partition.removing)
        }

    async def _let_lead(self, broker_id: int, assignment: ReplicaLists) -> None:
        def is_in_sync() -> bool:
            partitions = (self._image().topics.partition(*name) for name in assignment)
            return all(partition is not None and broker_id in partition.isr for partition in partitions)

        await self.operator.reassign(
            {name: list(dict.fromkeys((broker_id, *replicas))) for name, replicas in assignment.items()}
        )
        await self.operator.wait(WAIT_TIMEOUT, is_in_sync)
        await self.operator.elect_preferred_leaders()

    def _change_min_isr(self) -> str | None:
        """Change min.insync.replicas. Often a leader then loses a follower, and may hear of the change late.

        The history must begin with a minimum of 1. Otherwise the loss that a power loss may cause would
        depend on when each broker saw the change.
        """
        partition = self._some_partition()
        rng = self._rng
        if partition is None or self._shape.min_isr > 1:
            return None
        value = str(rng.randint(1, self._shape.replicas))
        if rng.random() < 0.5:
            self._disconnect_follower(partition)
            if rng.random() < 0.5:
                self._hold_back(self._machines[partition.leader], self._shape.lag + 1.5)
        changes = {(TOPIC_RESOURCE, TOPIC): {"min.insync.replicas": value}}
        self.operator.take_on(partial(self.operator.configure, changes))
        return value

    # -- throttles --------------------------------------------------------------------------------

    def _throttle(self) -> str | None:
        rate = str(self._rng.choice(REPLICATION_RATES))
        sides = self._rng.choice((("leader",), ("follower",), ("leader", "follower")))
        changes = {ALL_BROKERS: {f"{side}.replication.throttled.rate": rate for side in sides}}
        for topic in TOPICS:
            if self._image().topics.get(topic) is not None:
                changes[TOPIC_RESOURCE, topic] = {
                    f"{side}.replication.throttled.replicas": "*" for side in sides
                }
        return self._configure_for_a_while("replication", changes)

    def _throttle_cleaner(self) -> str | None:
        rate = str(self._rng.choice(CLEANER_RATES))
        return self._configure_for_a_while("cleaner", {ALL_BROKERS: {CLEANER_RATE: rate}})

    def _configure_for_a_while(
        self, subject: str, changes: Mapping[ConfigTarget, Mapping[str, str]]
    ) -> str | None:
        if subject in self._busy:
            return None
        seconds = self._rng.uniform(*THROTTLED)

        async def job() -> None:
            await self.operator.configure(changes)
            await self.operator.wait(seconds)
            await self.operator.configure({target: dict.fromkeys(keys) for target, keys in changes.items()})

        self._take_on(subject, job)
        return f"{changes[ALL_BROKERS]} {seconds:.1f}"
