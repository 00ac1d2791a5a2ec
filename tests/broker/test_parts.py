"""The broker's list of parts."""

from __future__ import annotations

import random
from uuid import UUID

import pytest

from kraft.process.clock import SystemClock
from kraft.server.broker.broker import BrokerNetwork, BrokerServer
from kraft.server.broker.client_service import ClientService
from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.cluster.controller_links import Controllers
from kraft.server.broker.cluster.registration import BrokerIdentity
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.housekeeping import Housekeeping
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.part import Job, Part
from kraft.server.broker.shares.shares import Shares
from kraft.server.broker.transactions.wiring import Transactions
from logstore.disk.memory import MemoryStorage


def listed_parts() -> list[type[Part]]:
    storage, clock = MemoryStorage(random.Random(0)), SystemClock()
    storage.make_directory("data")
    broker = BrokerServer(
        BrokerIdentity(1, "cluster", UUID(int=1), None, (UUID(int=2),)),
        BrokerConfiguration(1, {}),
        LogDirectories(storage, ["data"], clock),
        clock,
        BrokerNetwork(lambda *_: pytest.fail("there is no other node"), Controllers({})),
        lambda error: pytest.fail(repr(error)),
    )
    return [type(part) for part in broker.parts]


async def test_each_part_stands_in_the_list_once() -> None:
    listed = [each.__name__ for each in listed_parts() if each is not Job]
    assert sorted(listed) == sorted(each.__name__ for each in Part.__subclasses__() if each is not Job)


async def test_a_stop_closes_clients_before_coordinators_and_logs_last() -> None:
    closed = [each for each in reversed(listed_parts()) if each.close is not Part.close]
    assert closed == [Shares, ClientService, Transactions, GroupCoordinator, BrokerLinks, Housekeeping]
