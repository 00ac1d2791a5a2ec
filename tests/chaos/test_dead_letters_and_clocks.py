"""The brokers' clocks differ by more than `message.timestamp.after.max.ms`."""

import pytest

from chaos.cluster import scenarios
from chaos.cluster.clients.workers import LastWorker, TaskWriter
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.simulation.planting import Mutant
from kraft.server.broker.shares.leader import dead_letter_appends
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster

BROKERS = (1, 2, 3)
TWO_HOURS_MS = 7_200_000


def is_drained(slow_broker: int) -> bool:
    history = ClusterHistory(Plan(0, scenario=scenarios.QUEUES))
    for machine in history._machines.values():
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    history._create_queue()
    writer = TaskWriter(history._context, 0)
    writer.start()
    history._run_for(20.0)
    writer.stop()
    history._await("the writer does not finish", 30.0, lambda: writer.done)

    history._machines[slow_broker].clock.skew_ms = -TWO_HOURS_MS
    last = LastWorker(history._context, 1)
    last.start()
    deadline = history.simulator.now + 30.0
    while not last.done and history.simulator.now < deadline:
        history._run_for(1.0)
    return last.done


@pytest.mark.parametrize("slow_broker", BROKERS)
def test_dead_letters_are_written_whichever_clock_is_behind(slow_broker: int) -> None:
    assert in_a_child(is_drained, slow_broker)


@pytest.mark.simulation
def test_a_queue_stalls_if_dead_letters_keep_their_senders_time() -> None:
    with Mutant("sender's time", ((dead_letter_appends, "stamp_create_time", lambda *_: None),)).applied():
        assert not all(in_a_child(is_drained, slow_broker) for slow_broker in BROKERS)
