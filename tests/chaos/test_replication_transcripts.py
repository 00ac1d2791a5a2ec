"""Transcripts of histories that exposed a bug. Each must pass, and must fail with its bug planted.

The steps wait for states, so the seed only varies delays. The invariants are checked after every event.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from chaos.cluster.checks.invariants import ViolationError
from chaos.replication.clients import LEADER_ONLY, ModelProducer
from chaos.replication.mutants import MUTANTS
from chaos.replication.simulation import ReplicationHistory
from chaos.replication.world import TOPIC
from chaos.simulation.scenario import Scenario

LEADER = 1
ONE_PARTITION = Scenario({"brokers": 3, "replicas": 3, "partitions": 1, "idle_partitions": 0, "min_isr": 2})


class ScriptedHistory(ReplicationHistory):
    """One partition on brokers 1, 2 and 3, with min.insync.replicas 2 and no random faults."""

    def replay(self, transcript: Callable[[ScriptedHistory], None]) -> None:
        self._cluster.links.heal_all()
        self._start_cluster()
        self.produce()
        transcript(self)
        self.wait(1.0)
        self._heal()
        self._converge()

    def wait(self, seconds: float) -> None:
        end = self._queue.time() + seconds
        while self._step(end):
            pass

    def await_isr(self, isr: set[int], *, eligible: set[int]) -> None:
        deadline = self._queue.time() + 10.0
        while set((partition := self._cluster.image.topics.partition(TOPIC, 0)).isr) != isr:
            assert self._step(deadline), partition
        assert set(partition.elr) == eligible
        self.wait(0.2)

    def produce(self) -> None:
        key = (self._cluster.image.topics.get(TOPIC).topic_id.bytes, 0)
        producer = ModelProducer(self._cluster, next(self._client_ids), key, LEADER_ONLY, 1)
        producer.begin()
        while not producer.done:
            self.wait(0.2)

    def stop_fetches_of(self, follower: int) -> None:
        self._cluster.links.cut(follower, LEADER)
        self._cluster.links.cut(LEADER, follower)

    def resume_fetches_of(self, follower: int) -> None:
        self._cluster.links.heal(follower, LEADER)
        self._cluster.links.heal(LEADER, follower)

    def withhold_metadata_from_leader(self) -> None:
        self._cluster.controller.lagging.add(LEADER)

    def set_min_isr(self, value: int) -> None:
        self._cluster.controller.set_min_isr(value)


def isr_shrinks_after_min_isr_was_raised(history: ScriptedHistory) -> None:
    """The controller keeps broker 3 eligible by the new minimum. The leader must not commit by the old."""
    history.withhold_metadata_from_leader()
    history.set_min_isr(3)
    history.stop_fetches_of(3)
    history.produce()
    history.await_isr({1, 2}, eligible={3})


def isr_grows_after_min_isr_was_raised(history: ScriptedHistory) -> None:
    """The ISR reaches the old minimum only, so broker 3 stays eligible and nothing may be committed."""
    history.stop_fetches_of(2)
    history.produce()
    history.await_isr({1, 3}, eligible=set())
    history.stop_fetches_of(3)
    history.produce()
    history.await_isr({1}, eligible={3})
    history.withhold_metadata_from_leader()
    history.set_min_isr(3)
    history.resume_fetches_of(2)
    history.await_isr({1, 2}, eligible={3})


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize(
    "transcript", [isr_shrinks_after_min_isr_was_raised, isr_grows_after_min_isr_was_raised]
)
def test_a_transcript_fails_only_with_its_bug(
    transcript: Callable[[ScriptedHistory], None], seed: int
) -> None:
    ScriptedHistory(seed, ONE_PARTITION).replay(transcript)
    with (
        MUTANTS["shrink-before-metadata"].applied(),
        pytest.raises(ViolationError, match=r"^3 .* may be elected without"),
    ):
        ScriptedHistory(seed, ONE_PARTITION).replay(transcript)
