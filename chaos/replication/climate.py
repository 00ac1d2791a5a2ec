"""Fault rates and cluster shape of a replication history."""

from __future__ import annotations

import random
from dataclasses import dataclass

from chaos.replication.world import ReplicationShape


@dataclass(frozen=True, slots=True)
class ReplicationClimate:
    """Fault rates: mean seconds between events of each kind (None: never), and their durations."""

    length: float
    crash: float | None
    power: float
    """Fraction of crashes that lose unsynced bytes."""
    together: float
    """Fraction of crashes that hit every broker."""
    down: float
    cut: float | None
    cut_for: float
    pause: float | None
    pause_for: float
    leave: float | None
    take_over: float | None
    reconfigure: float | None
    elect: float | None
    late_metadata: float | None
    slow_disk: float | None
    replace_disk: float | None
    rot: float | None
    recreate: float | None
    """The topic is deleted, and created again under the same name."""


def draw_climate(rng: random.Random) -> ReplicationClimate:
    """Draw random fault rates: some kinds are disabled, others are very frequent."""

    def every(low: float, high: float, never: float) -> float | None:
        return None if rng.random() < never else rng.uniform(low, high)

    return ReplicationClimate(
        length=rng.uniform(2.0, 5.0),
        crash=every(0.3, 3.0, 0.2),
        power=rng.random(),
        together=rng.choice((0.0, 0.2, 0.4)),
        down=rng.uniform(0.05, 1.0),
        cut=every(0.2, 2.0, 0.3),
        cut_for=rng.uniform(0.05, 2.0),
        pause=every(0.4, 3.0, 0.4),
        pause_for=rng.uniform(0.1, 2.0),
        leave=every(0.5, 4.0, 0.6),
        take_over=every(0.5, 4.0, 0.6),
        reconfigure=every(0.4, 3.0, 0.7),
        elect=every(0.2, 2.0, 0.6),
        late_metadata=every(0.4, 3.0, 0.6),
        slow_disk=every(0.4, 3.0, 0.6),
        replace_disk=every(0.3, 2.0, 0.7),
        rot=every(0.3, 2.0, 0.7),
        recreate=every(1.0, 4.0, 0.85),
    )


def draw_shape(rng: random.Random) -> ReplicationShape:
    """Draw a random cluster shape."""
    brokers = rng.choice((3, 3, 3, 4, 5))
    replicas = min(brokers, rng.choice((2, 3, 3, 3, 4)))
    return ReplicationShape(
        brokers=brokers,
        replicas=replicas,
        partitions=rng.choice((1, 1, 2)),
        min_isr=rng.randint(1, replicas),
        flush=rng.random() < 0.25,
        lag=rng.choice((0.4, 0.8, 1.5)),
        latency=rng.choice((0.001, 0.005, 0.02)),
        loss=rng.choice((0.0, 0.0, 0.02, 0.1)),
        segment_bytes=rng.choice((300, 1 << 20)),
        fetch_bytes=rng.choice((100, 1 << 20)),
        idle_partitions=40 if rng.random() < 0.005 else 0,
        old_producers=rng.random() < 0.2,
        full_batches=rng.random() < 0.1,
    )
