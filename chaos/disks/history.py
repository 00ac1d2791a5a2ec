"""A short history with a bulk producer and random faults, and then a trial of one broker's disk.

The judge's rules for the trial:

- A broker whose disk hangs is out of each replicated partition's ISR within the session timeout, and stays
  out. Records with `acks=all` are acknowledged during the hang. The broker returns by itself.
- That broker still leads its unreplicated partitions, unless its event loop hangs.
- A slow disk changes no leader and no ISR, and its dirty bytes stay below the kernel's throttle.

The seed selects the trial, unless the scenario names it in `harms`.
"""

from dataclasses import replace
from typing import Any

from chaos.cluster.availability import Prober
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import SimulatedClient, SimulatedReader
from chaos.cluster.machines import shortcuts
from chaos.cluster.machines.loops import ProcessLoop
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import PROBER, ClusterHistory, ClusterResult, outcome_of
from chaos.disks.bulk_writer import BULK, BulkWriter
from chaos.disks.storage import THROTTLE, CachedStorage
from chaos.judge.anomalies import Judgement
from chaos.simulation.page_cache import ForgetfulCache
from chaos.simulation.planting import replaced
from chaos.simulation.scenario import RANDOM, Scenario
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.server.broker import broker
from kraft.server.broker.disks import dirty_ranges, disk_waits, log_directories
from replication.fetches import streams

TRIALS = (
    "busy-disk",
    "hanging-syncs",
    "hanging-write-backs",
    "hanging-writes",
    "hanging-reads",
)
SLOW, SYNCS, WRITE_BACKS, WRITES, READS = TRIALS
FAULTS = {"slow-disk": 1.0, "kill": 3.0, "power-cut": 4.0, "leave": 4.0, "elect": 2.0, "failed-sync": 4.0}
"""Mean seconds between two faults of a kind. Each kind is in half of the histories."""
SHORTER = 0.15
"""The share of a plan's length that the random faults take."""
SESSION = 3.0
LEEWAY = 0.1
"""Seconds until the first operation hangs, and for the controller's commit."""
HANG = 6.0
PIECE = 4096
PIECE_TAKES = 0.1
"""A slow disk writes these bytes in these seconds."""
SOLE = "sole"
"""A topic with an unreplicated partition on each broker, in half of the histories."""
CREATOR = 50
BULK_WRITER = 51
TRIAL_CLIENT = 52

_SCALED = (
    *((module, "PIECE", PIECE) for module in (dirty_ranges, disk_waits)),
    (streams, "REPLY_BYTES", PIECE),
    (log_directories, "REPORTED_BYTES", 256),
    (shortcuts, "PAUSES", tuple(pause for pause in shortcuts.PAUSES if pause[0] is not broker)),
)
"""Sizes to suit the small page cache. The brokers tick as often as real brokers."""


class _Creator(SimulatedClient):
    async def work(self, cluster: ClusterClient) -> None:
        await Admin(cluster).create_topic(BULK, partitions=1, replication_factor=3)
        if self.rng.random() < 0.5:
            await Admin(cluster).create_topic(SOLE, partitions=3, replication_factor=1)


class DiskHistory(ClusterHistory):
    """Runs one plan."""

    storage_class = CachedStorage

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        rng = plan.chance("disks")
        self._rng = rng
        named: Any = plan.scenario.rates.get("harms")
        self._trial: str = rng.choice(named or TRIALS)
        shape = {
            **dict.fromkeys(("controllers", "readers"), 1),
            **dict.fromkeys(("producers", "members", "copiers"), 0),
            **dict.fromkeys(("brokers", "partitions"), 3),
            "flush": self._trial == SYNCS,
            "latency": 0.003,
            "fetch_bytes": PIECE,
            "rare_clients": ("steady-clients",),
        }
        rates = {"every": {kind: mean for kind, mean in FAULTS.items() if rng.random() < 0.5}}
        scenario = Scenario({**shape, **plan.scenario.shape}, {**rates, **plan.scenario.rates})
        super().__init__(replace(plan, length=plan.length * SHORTER, scenario=scenario), printed=printed)

    def run(self) -> Judgement:
        """See `ClusterHistory`."""
        with replaced(_SCALED):
            return super().run()

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {
            "broker.session.timeout.ms": str(round(SESSION * 1000)),
            "replica.lag.time.max.ms": "30000",  # the default, so that no leader drops a follower in time
            "replica.fetch.response.max.bytes": str(3 * PIECE),
            "auto.leader.rebalance.enable": "false",
        }

    def _create_topics(self) -> None:
        super()._create_topics()
        creator = _Creator(self._context, CREATOR)
        creator.start()
        self._await("the topic is not created", 30.0, lambda: creator.done)

    def _rare_clients(self) -> list[SimulatedClient]:
        return [*super()._rare_clients(), BulkWriter(self._context, BULK_WRITER)]

    def _run_trial(self) -> None:
        if not self.plan.has(self._trial):
            return
        if "slow-disk" in self._rates.every:  # a slow operation may still run, and bring a cooldown
            self._run_for(HANG + broker.STALL_COOLDOWN)
            self._converge()
        self._faults.happened.append(f"{self._trial}#0")
        victim = self._choose_victim()
        self.trace.note("trial", self._trial, victim.node_id)
        prober = Prober(self._context, PROBER, range(self._shape.partitions))
        load = (SimulatedReader if self._trial == READS else BulkWriter)(self._context, TRIAL_CLIENT)
        prober.start()
        if self._trial == READS:
            self._run_for(HANG)  # the newest records count as cached
            victim.storage.cache = ForgetfulCache(self._rng, 0.0)
            load.start()
        else:
            load.start()
            self._try_slow(victim, prober, 3.0 if self._trial == SLOW else self._rng.uniform(0.5, 1.0))
        if self._trial != SLOW:
            self._try_hang(victim, prober, load)
        victim.disk.conditions.stall = 0.0
        prober.stop()
        load.stop()
        self._await("a client does not finish", 60.0, lambda: prober.done and load.done)
        self._converge()

    def _choose_victim(self) -> Machine:
        if self._trial == READS:  # nobody reads from a follower
            return self._machines[self._rng.choice(self.image.topics.by_name[TOPIC].partitions).leader]
        return self._machines[self._rng.randint(1, self._shape.brokers)]

    def _try_slow(self, victim: Machine, prober: Prober, seconds: float) -> None:
        storage = _storage_of(victim)
        before = self.image.topics
        storage.clean()
        victim.disk.conditions.stall = PIECE_TAKES
        self._run_for(seconds)
        # A connection's requests are served in order, as in Kafka. A record behind a roll takes four disk
        # operations, and each waits for a write-back of the bulk. For three such records, that alone adds up
        # to more than the bound. Where segments roll by time, the bound therefore holds for each record.
        partitions = range(self._shape.partitions)
        rolls_by_time = self._shape.roll is not None
        for probed in [[index] for index in partitions] if rolls_by_time else [list(partitions)]:
            prober.probe(probed)
            self._await("a busy disk takes no small record", SESSION, prober.is_answered)
        if self.image.topics is not before:
            raise ViolationError(
                f"the disk of broker {victim.node_id} is only busy, but a partition has changed"
            )
        if storage.most_dirty >= THROTTLE:
            raise ViolationError(
                f"broker {victim.node_id} has reached the throttle: {storage.most_dirty} bytes"
            )

    def _try_hang(self, victim: Machine, prober: Prober, load: SimulatedClient) -> None:
        assert victim.process is not None
        if self._trial == WRITES:
            ends = self._hang_a_write(_storage_of(victim), victim.process.loop)
        else:
            victim.disk.conditions.stall = HANG
            ends = self.simulator.now + HANG
        prober.probe()
        self._run_for(LEEWAY + PIECE_TAKES)
        load.stop()
        self._run_for(SESSION - PIECE_TAKES)
        while self.simulator.now < ends:
            self._check_partitions(victim.node_id)
            self._run_for(LEEWAY)
        if self._trial != WRITES and not prober.is_answered():  # only a running leader can send clients away
            raise ViolationError(f"the hanging disk of broker {victim.node_id} holds up acks=all")

    def _hang_a_write(self, storage: CachedStorage, loop: ProcessLoop) -> float:
        """Run until a write hangs, which may follow some write-backs. Returns the hang's earliest end."""
        storage.hang_next_write(loop, HANG)
        deadline = self.simulator.now + SESSION
        step = LEEWAY / 10
        while storage.awaits_write:
            if self.simulator.now > deadline:
                raise ViolationError("a busy disk takes no write")
            self._run_for(step)
        return self.simulator.now - step + HANG

    def _check_partitions(self, victim: int) -> None:
        for topic, index, partition in self.image.topics.partitions():
            if len(partition.replicas) > 1 and victim in partition.isr:
                raise ViolationError(
                    f"the disk of broker {victim} hangs, but {topic.name}-{index} counts on it"
                )
            if not partition.has_leader and (self._trial != WRITES or len(partition.replicas) > 1):
                raise ViolationError(f"a hanging disk has left {topic.name}-{index} without a leader")


def _storage_of(machine: Machine) -> CachedStorage:
    assert isinstance(machine.storage, CachedStorage)
    return machine.storage


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(DiskHistory(Plan(seed, scenario=scenario)))
