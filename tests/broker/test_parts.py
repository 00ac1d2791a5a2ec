"""The broker's list of parts."""

from kraft.process.clock import SystemClock
from kraft.server.broker.bucket.bucket import PEER_CALLS
from kraft.server.broker.client_service import ClientService
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.disks.housekeeping import Housekeeping
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.lazy_part import LazyPart
from kraft.server.broker.part import Job, Part
from kraft.server.broker.registry.registry import Registry
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.wiring import Transactions
from kraft.server.transport.limits import Limits
from kraft.server.transport.server.handlers import Handlers
from tests.broker.lone_broker import lone_broker


def listed_parts() -> list[type[Part]]:
    return [type(part) for part in lone_broker(SystemClock()).parts]


async def test_each_part_stands_in_the_list_once() -> None:
    broker = lone_broker(SystemClock())
    assert broker.context.bucket.service  # loads the lazy parts
    listed = [type(part).__name__ for part in broker.parts if type(part) is not Job]
    kinds = {*Part.__subclasses__(), *LazyPart.__subclasses__()} - {Job, LazyPart}
    assert sorted(listed) == sorted(kind.__name__ for kind in kinds)


async def test_lazy_parts_stand_behind_their_place_and_answer_the_calls_that_it_names() -> None:
    broker = lone_broker(SystemClock())
    bucket = broker.context.bucket
    position = broker.parts.index(bucket) + 1
    lazy_parts = bucket.service.parts
    assert broker.parts[position : position + len(lazy_parts)] == lazy_parts
    handlers = Handlers(Limits(), print)
    for part in lazy_parts:
        part.register(handlers)
    assert set(handlers.calls) == set(PEER_CALLS)


async def test_a_stop_closes_clients_before_coordinators_and_logs_last() -> None:
    closed = [each for each in reversed(listed_parts()) if each.close is not Part.close]
    assert closed == [
        Shares,
        ClientService,
        Registry,
        Transactions,
        GroupCoordinator,
        BrokerLinks,
        Housekeeping,
    ]
