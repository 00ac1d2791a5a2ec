"""All copies of a queue's state are lost. Random histories keep a majority intact, and never get there."""

import pytest

from chaos.cluster import scenarios
from chaos.cluster.clients.workers import LastWorker, TaskWriter, Worker
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.simulation.planting import Mutant
from kraft.server.broker.shares.groups.service import ShareGroupService
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster


def is_drained() -> bool:
    history = ClusterHistory(Plan(0, scenario=scenarios.QUEUES))
    machines = history._machines.values()
    for machine in machines:
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    history._create_queue()
    clients = TaskWriter(history._context, 0), Worker(history._context, 1)
    for client in clients:
        client.start()
    history._run_for(3.0)
    for client in clients:
        client.stop()
    history._await("the clients do not finish", 30.0, lambda: all(each.done for each in clients))

    emptied = 0
    for machine in machines:
        machine.crash(power_lost=False)
        for directory in machine.log_dirs:
            for log in machine.storage.list(directory):
                if log.startswith("__share_group_state-"):
                    for name in machine.storage.list(f"{directory}/{log}"):
                        machine.storage.remove(f"{directory}/{log}/{name}")
                        emptied += 1
    assert emptied
    for machine in machines:
        machine.start()
    last = LastWorker(history._context, 2)
    last.start()
    deadline = history.simulator.now + 30.0
    while not last.done and history.simulator.now < deadline:
        history._run_for(1.0)
    return last.done


async def _keep_silent(*_: object) -> bool:
    return False


def test_a_queue_goes_on_without_its_state() -> None:
    assert in_a_child(is_drained)


@pytest.mark.simulation
def test_a_queue_stalls_if_nobody_reports_the_loss() -> None:
    with Mutant("loss unreported", ((ShareGroupService, "report_missing", _keep_silent),)).applied():
        assert not in_a_child(is_drained)
