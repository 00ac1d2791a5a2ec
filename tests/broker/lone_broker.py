"""A broker that is assembled, and not started."""

import random
from functools import partial
from uuid import UUID

import pytest

from kraft.process.clock import Clock
from kraft.server.broker.broker import BrokerNetwork, BrokerServer
from kraft.server.broker.cluster.controller_links import Controllers
from kraft.server.broker.cluster.registration import BrokerIdentity
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from logstore.disk.memory import MemoryStorage


def lone_broker(clock: Clock) -> BrokerServer:
    storage = MemoryStorage(random.Random(0))
    storage.make_directory("data")
    return BrokerServer(
        BrokerIdentity(1, "cluster", UUID(int=1), None, (UUID(int=2),)),
        BrokerConfiguration(1, {}),
        partial(LogDirectories, storage, ["data"], clock),
        clock,
        BrokerNetwork(lambda *_: pytest.fail("there is no other node"), Controllers({})),
        lambda error: pytest.fail(repr(error)),
        mark_format=lambda _image: None,
    )
