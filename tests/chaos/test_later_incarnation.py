"""A clone may get the metadata of the incarnation that has replaced it, before a heartbeat stops it."""

from functools import partial

import pytest
from msgspec.structs import replace

from chaos.cluster import scenarios
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from metadata.delta import MetadataDelta
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster


def is_applied(*, registers_again: bool) -> bool:
    """Whether a broker applies the next image. That image may have a later registration of the broker."""
    history = ClusterHistory(Plan(0, scenario=scenarios.QUEUES))
    for machine in history._machines.values():
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    history._run_for(1.0)
    process = history._machines[1].process
    broker = process.broker
    old = broker.metadata.image
    own = replace(old.brokers[1], epoch=old.next_offset) if registers_again else old.brokers[1]
    new = replace(old, offset=old.next_offset, brokers={**old.brokers, 1: own})
    process.loop.call_soon(broker.on_metadata, MetadataDelta(old, new))
    history._run_for(0.01)
    return broker.metadata.image is new


@pytest.mark.parametrize("registers_again", [False, True])
def test_a_broker_takes_no_roles_that_are_meant_for_a_later_incarnation(registers_again: bool) -> None:
    assert in_a_child(partial(is_applied, registers_again=registers_again)) != registers_again
