"""The topics, workloads, limits and faults of a history, drawn from the seed."""

import random
from collections.abc import Mapping
from dataclasses import dataclass, replace

from chaos.bucket.cluster import SHAPE
from chaos.bucket.stores import Trouble
from chaos.cluster import full_disks
from chaos.cluster.clients import key_writers, workers
from chaos.cluster.conditions import ClusterShape, FaultRates
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import COPIES
from chaos.simulation.planting import Replacement
from chaos.simulation.scenario import override
from kraft.server.broker.bucket.reads import problems
from kraft.server.broker.bucket.rounds import catalog_room, member
from kraft.server.broker.bucket.rounds import round as rounds
from kraft.server.broker.bucket.upkeep import expiry
from kraft.server.broker.bucket.upload import uploader
from kraft.server.object_store import catalog_writing, repacking
from logstore.remote import building, spans
from logstore.remote.reads import cache
from logstore.remote.upload import basis, growth, merging, packing
from metadata.configs.bucket_keys import (
    BACKUP_INTERVAL,
    BACKUP_RETENTION,
    LAST_ROUND_TIMEOUT,
    VERIFY_BYTES,
    VERIFY_INTERVAL,
)
from replication.backups import expiry as expiry_rules

EVENTS = "events"
FLEETING = "fleeting"
SCRATCH = "scratch"
ACCOUNTS = key_writers.TOPIC
TASKS = "tasks"
WORKLOADS = {EVENTS: 0.85, FLEETING: 0.4, SCRATCH: 0.3, ACCOUNTS: 0.5, TOPIC: 0.45, TASKS: 0.3}
"""Each workload by its topic, and the share of the histories that have the workload."""
UNCLEAN = "unclean"
LOSES_OBJECT = "store-loses-object"
VERIFY_EVERY = 3.0
"""Seconds between the brokers' own checks of the bucket."""
FAULTS: Mapping[str, tuple[float, float, float]] = {
    **{trouble.value: (2.0, 8.0, 0.6) for trouble in Trouble},
    "kill": (2.0, 6.0, 0.5),
    "power-cut": (2.0, 6.0, 0.6),
    "power-cut-all": (6.0, 12.0, 0.5),
    "kill-controller": (4.0, 10.0, 0.8),
    "leave": (2.0, 6.0, 0.7),
    "pause": (2.0, 6.0, 0.6),
    "one-way-cut": (1.0, 4.0, 0.7),
    "isolate": (3.0, 8.0, 0.7),
    "reconnect": (0.2, 2.0, 0.7),
    "delay": (2.0, 8.0, 0.8),
    "late-metadata": (3.0, 8.0, 0.7),
    "replace-disk": (2.0, 6.0, 0.5),
    "slow-disk": (3.0, 8.0, 0.85),
    "full-disk": (3.0, 8.0, 0.85),
    full_disks.KIND: (4.0, 10.0, 0.8),
    UNCLEAN: (1.0, 3.0, 0.85),
    LOSES_OBJECT: (1.0, 4.0, 0.6),
    "elect": (1.0, 4.0, 0.5),
    "reassign": (1.5, 5.0, 0.6),
    "trim": (1.5, 5.0, 0.6),
}
"""Like `chaos.cluster.conditions.FAULTS`. The last four kinds are clients' requests."""
CALM = 0.1
DENSE = 0.12
"""The shares of the clusters without faults, and of the short histories in which most holds meet a commit."""

TIERED = {"remote.storage.enable": "true", "local.retention.ms": "500"}
FOR_EVER = {"retention.ms": str(1 << 62)}
BY_SIZE = {"retention.bytes": "4000", **FOR_EVER}
BY_AGE = {"retention.ms": "5000"}

SEGMENT_BYTES = 600
UPLOAD_BUDGET = 1.5
LAST_ROUND = 2.0
SMALL_LIMITS: tuple[Replacement, ...] = (
    (growth, "SEGMENT_BYTES", SEGMENT_BYTES),
    (packing, "LARGE_BYTES", 450),
    (merging, "LARGE_BYTES", 450),
    (packing, "SHARED_BYTES", 2000),
    (spans, "SPANS_PER_PAGE", 3),
    (basis, "RENEWAL_SLACK", 200),
    (uploader, "RENEWED_BYTES", 500),
    (member, "UPLOAD_BUDGET", UPLOAD_BUDGET),
    (rounds, "UPLOAD_BUDGET", UPLOAD_BUDGET),
    (catalog_writing, "SMALLEST_BASE", 1200),
    (catalog_room, "MARGIN_BYTES", 200),
    (building, "SYNCED_BYTES", 1500),
    (expiry_rules, "MIN_ROUNDS_PER_PERIOD", 2),
    (repacking, "COPIES_PER_STEP", 12),
    (expiry, "NAMES_PER_DELETE", 8),
    (problems, "ENDS_AFTER_SUCCESS", 2.0),
    (problems, "ENDS_UNASKED", 4.0),
    (cache, "KEPT_FOR", 2.0),
)
"""With these limits, a few kilobytes make many remote segments, and index pages of several heights."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The choices that all clusters of a history share; `Scenario.shape` fixes them. Times are seconds."""

    workloads: tuple[str, ...]
    tiers_events: bool
    """Only without tiering does an unclean election truncate the copy in the bucket."""
    tiered: tuple[str, ...]
    """The topics that are tiered besides EVENTS. ACCOUNTS is compacted first, and tiered at half-time."""
    retention: Mapping[str, str]
    """The retention of EVENTS."""
    backup_interval: float
    backup_retention: float
    is_store_late: bool
    """Whether the store is turned on while the first cluster runs."""
    has_long_outage: bool
    flush: bool
    brokers: int
    """The size of the first cluster."""
    pause: float
    """The mean time between two batches of a plain writer."""
    length: float
    """The share of a plan's length for which the first cluster runs amid faults."""
    has_small_bucket: bool = False
    """Whether the bucket fills. Only for a scenario whose records all expire."""

    def settings(self, rates: FaultRates) -> dict[str, str]:
        """The nodes' configuration."""
        return {
            **(workers.SETTINGS if TASKS in self.workloads else {}),
            **(key_writers.SETTINGS if ACCOUNTS in self.workloads else {}),
            **(full_disks.SETTINGS if full_disks.KIND in rates.every else {}),
            "share.coordinator.state.topic.num.partitions": "1",
            LAST_ROUND_TIMEOUT: str(round(LAST_ROUND * 1000)),
            VERIFY_INTERVAL: str(round(VERIFY_EVERY * 1000)),
            VERIFY_BYTES: "0",  # `trials` counts the downloads of records
            BACKUP_INTERVAL: str(round(self.backup_interval * 1000)),
            BACKUP_RETENTION: str(round(self.backup_retention * 1000)),
        }

    def topics(self, rates: FaultRates) -> dict[str, dict[str, str]]:
        """The configs of the workloads' topics, without those of tiering."""
        unclean = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
        special = {
            EVENTS: {**self.retention, **(unclean if UNCLEAN in rates.every else {})},
            FLEETING: {"retention.ms": "500"},
            ACCOUNTS: key_writers.CONFIGS,
        }
        names = (*self.workloads, COPIES) if TOPIC in self.workloads else self.workloads
        return {topic: special.get(topic, FOR_EVER) for topic in names}

    def tiering(self, topic: str) -> dict[str, str]:
        """The further configs that a topic gets once the cluster has a bucket."""
        is_tiered = self.tiers_events if topic == EVENTS else topic in self.tiered and topic != ACCOUNTS
        return TIERED if is_tiered else {}


def draw_setup(plan: Plan) -> Setup:
    """The setup of a plan."""
    rng = plan.chance("setup")
    workloads = tuple(name for name, share in WORKLOADS.items() if rng.random() < share and plan.has(name))
    is_dense = rng.random() < DENSE
    setup = Setup(
        workloads=workloads or (EVENTS,),
        tiers_events=True,
        tiered=tuple(topic for topic in (SCRATCH, ACCOUNTS, TOPIC, COPIES, TASKS) if rng.random() < 0.5),
        retention=rng.choice((FOR_EVER, BY_SIZE, BY_AGE)),
        backup_interval=0.1 if is_dense else rng.choice((0.4, 1.0, 1.0, 2.0)),
        backup_retention=rng.choice((0.0, 2.0, 5.0)),
        is_store_late=rng.random() < 0.2,
        has_long_outage=rng.random() < 0.15,
        flush=rng.random() < 0.25,
        brokers=rng.choice((2, 3, 3, 4)),
        pause=0.01 if is_dense else 0.2,
        length=0.1 if is_dense else 0.4,
    )
    return override(setup, plan.scenario.shape)


def draw_rates(plan: Plan, rng: random.Random) -> FaultRates:
    """The faults of one cluster."""
    drawn = {
        kind: rng.uniform(low, high)
        for kind, (low, high, missing) in FAULTS.items()
        if rng.random() >= missing
    }
    omitted: tuple[str, ...] = ()
    if rng.random() < CALM:
        omitted = tuple(FAULTS)
    elif UNCLEAN in drawn:  # the outages of an unclean election leave no room for another loss
        omitted = ("power-cut", "replace-disk")
    every = {kind: mean for kind, mean in drawn.items() if kind not in omitted and plan.has(kind)}
    return override(FaultRates(every, rng.uniform(0.1, 1.2), rng.uniform(0.2, 2.0)), plan.scenario.rates)


def draw_shape(setup: Setup, old_cluster: ClusterShape | None, rng: random.Random) -> ClusterShape:
    """The machines of one cluster. A restored cluster has another number of brokers than the old one."""
    brokers = (
        rng.choice([count for count in (1, 2, 3, 4) if count != old_cluster.brokers])
        if old_cluster
        else setup.brokers
    )
    shape = old_cluster or replace(SHAPE, partitions=1, flush=setup.flush)
    return replace(
        shape, brokers=brokers, replicas=min(shape.replicas, brokers), min_isr=min(shape.min_isr, brokers)
    )
