"""Transcripts of histories that exposed a bug. Each must pass, and must fail with its bug planted.

The steps wait for states, so the seed only varies delays. The invariants are checked after every event.
"""

from collections.abc import Callable
from functools import partial

import pytest

from chaos.cluster.clients.operator_client import TOPIC_RESOURCE, OperatorClient
from chaos.cluster.clients.steady_clients import LeaderOnlyWriter
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.scenarios import small_cluster
from chaos.cluster.simulation import ClusterHistory, outcome_of
from chaos.replication.mutants import MUTANTS
from metadata.image import PartitionImage
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster

ONE_PARTITION = small_cluster({}, producers=0, lag=0.8)
MIN_ISR = "min.insync.replicas"


class ScriptedHistory(ClusterHistory):
    """One partition with min.insync.replicas 2, and a writer with `acks=1`. A transcript is the only fault.

    The steps call the first leader 1, and its followers 2 and 3.
    """

    def __init__(self, seed: int, transcript: Callable[[ScriptedHistory], None]) -> None:
        super().__init__(Plan(seed, length=1.0, scenario=ONE_PARTITION))
        self._transcript = transcript
        self._operator = OperatorClient(self._context, 1)

    @property
    def partition(self) -> PartitionImage:
        return self.image.topics.partition(TOPIC, 0)

    def _start_clients(self) -> None:
        self._ids = dict(enumerate(self.partition.replicas, 1))
        self._clients = [LeaderOnlyWriter(self._context, 0), self._operator]
        for client in self._clients:
            client.start()
        self._run_for(1.0)
        self._transcript(self)

    def await_isr(self, isr: set[int], *, eligible: set[int]) -> None:
        wanted = {self._ids[each] for each in isr}
        self._await(f"the ISR is not {wanted}", 10.0, lambda: set(self.partition.isr) == wanted)
        assert set(self.partition.elr) == {self._ids[each] for each in eligible}
        self._run_for(0.5)

    def stop_fetches_of(self, follower: int) -> None:
        self._streams.disconnect(self._ids[follower], self._ids[1])
        self._streams.disconnect(self._ids[1], self._ids[follower])

    def resume_fetches_of(self, follower: int) -> None:
        self._streams.heal(self._ids[follower], self._ids[1])
        self._streams.heal(self._ids[1], self._ids[follower])

    def kill(self, broker: int) -> None:
        self._machines[self._ids[broker]].crash(power_lost=False)

    def withhold_metadata_from_leader(self) -> None:
        self._machines[self._ids[1]].process.broker.hold_back()

    def set_min_isr(self, value: int) -> None:
        change = {(TOPIC_RESOURCE, TOPIC): {MIN_ISR: str(value)}}
        self._operator.take_on(partial(self._operator.configure, change))
        self._await(
            "the minimum stays", 10.0, lambda: self.image.configs.topic(TOPIC).get(MIN_ISR) == str(value)
        )


def isr_shrinks_after_min_isr_was_raised(history: ScriptedHistory) -> None:
    """The controller keeps broker 3 eligible by the new minimum. The leader must not commit by the old."""
    history.withhold_metadata_from_leader()
    history.set_min_isr(3)
    history.stop_fetches_of(3)
    history.await_isr({1, 2}, eligible={3})


def isr_grows_after_min_isr_was_raised(history: ScriptedHistory) -> None:
    """The ISR reaches the old minimum only, so broker 3 stays eligible and nothing may be committed."""
    history.stop_fetches_of(2)
    history.await_isr({1, 3}, eligible=set())
    history.kill(3)
    history.await_isr({1}, eligible={3})
    history.withhold_metadata_from_leader()
    history.set_min_isr(3)
    history.resume_fetches_of(2)
    history.await_isr({1, 2}, eligible={3})


def problem_of(seed: int, transcript: Callable[[ScriptedHistory], None]) -> str | None:
    return outcome_of(ScriptedHistory(seed, transcript)).problem


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize(
    "transcript", [isr_shrinks_after_min_isr_was_raised, isr_grows_after_min_isr_was_raised]
)
def test_a_transcript_fails_only_with_its_bug(
    transcript: Callable[[ScriptedHistory], None], seed: int
) -> None:
    assert in_a_child(problem_of, seed, transcript) is None
    with MUTANTS["shrink-before-metadata"].applied():
        assert "may be elected without" in in_a_child(problem_of, seed, transcript)
