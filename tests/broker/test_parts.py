"""The broker's list of parts."""

from __future__ import annotations

from kraft.process.clock import SystemClock
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.client_service import ClientService
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.disks.housekeeping import Housekeeping
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.part import Job, Part
from kraft.server.broker.registry.registry import Registry
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.wiring import Transactions
from tests.broker.lone_broker import lone_broker


def listed_parts() -> list[type[Part]]:
    return [type(part) for part in lone_broker(SystemClock()).parts]


async def test_each_part_stands_in_the_list_once() -> None:
    broker = lone_broker(SystemClock())
    parts = map(type, (*broker.parts, *broker.context.bucket.service.parts))
    listed = [each.__name__ for each in parts if each is not Job]
    assert sorted(listed) == sorted(each.__name__ for each in Part.__subclasses__() if each is not Job)


async def test_a_stop_closes_clients_before_coordinators_and_logs_last() -> None:
    closed = [each for each in reversed(listed_parts()) if each.close is not Part.close]
    assert closed == [
        Shares,
        ClientService,
        Registry,
        Transactions,
        GroupCoordinator,
        Bucket,
        BrokerLinks,
        Housekeeping,
    ]
