"""A broker's Produce handler, on partitions and with a clock that the test controls."""

import asyncio
import random
import time
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast

from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.headers import parse_request_header
from kafkawire.produce import ProducePartition, ProduceRequest, ProduceResult
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.cleaner_waits import CleanerWaits
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.broker.handlers.records.produce import ProduceHandler
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.monitoring.traffic import BrokerTraffic
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.session import ClientSession
from kraft.server.broker.transactions.verification import TransactionVerification
from kraft.server.security.hindered_clients import HinderedClients
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Lane
from kraft.server.stepping.turns import Turns
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from metadata.image import PartitionImage, TopicsImage
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.own_nodes import ShiftedClock

VERSION = 9
CLOCK = SystemClock()


class RecordingConnection:
    """A connection that records the response to its latest request."""

    closed = False

    def __init__(self) -> None:
        self.session = ClientSession("PLAINTEXT")
        self.lane = Lane(WorkClass.REQUESTS, CLOCK.monotonic)
        self.expect()

    def expect(self) -> None:
        """Begin a request."""
        self._frame: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def defer(self, *, hold: bool) -> RecordingConnection:
        return self

    def pause(self, _reason: object = None) -> None:
        """No more requests follow."""

    keep_frame = pause
    lend_frame = pause
    keep_lent_frame = pause
    begin_write = pause
    resume = pause
    end_hold = pause

    def send(self, response: Sequence[bytes]) -> None:
        self._frame.set_result(b"".join(response))

    def respond(self, _slot: RecordingConnection, response: Sequence[bytes]) -> None:
        self.send(response)

    async def results(self) -> list[ProduceResult]:
        """The results that the client receives."""
        return decode_produce_response(VERSION, memoryview(await self._frame)[4:]).results


class OwnHandler:
    """Sends requests to the Produce handler of broker 1, which has these partitions.

    `verification` asks a coordinator whether a partition is part of a transaction.
    """

    is_disconnected = False

    def __init__(
        self, *partitions: LocalReplica, verification: TransactionVerification | None = None
    ) -> None:
        self.clock = ShiftedClock()
        self._by_topic = {each.topic: each for each in partitions}
        self.traffic = BrokerTraffic(TopicsImage)
        self.cleaner_waits = CleanerWaits()
        context = SimpleNamespace(
            clock=self.clock,
            replicas=self,
            turns=Turns(self.clock.monotonic),
            transactions=SimpleNamespace(verification=verification),
            stalls=SimpleNamespace(measured=lambda *_: None),
            log_directories=SimpleNamespace(waits=DiskWaits(), cleaner_waits=self.cleaner_waits),
            metadata=MetadataCache(),
            traffic=self.traffic,
            rights=SimpleNamespace(
                enabled=False, control=SimpleNamespace(hindered=HinderedClients(time.monotonic))
            ),
        )
        self._handler = ProduceHandler(cast(Any, context))

    def find(self, topic: str, _: int) -> LocalReplica:
        """See `Replicas`."""
        return self._by_topic[topic]

    def get(self, topic: str, _: int) -> LocalReplica | None:
        """See `Replicas`."""
        return self._by_topic.get(topic)

    def send(
        self,
        *parts: tuple[str, bytes],
        transactional_id: str | None = None,
        connection: RecordingConnection | None = None,
    ) -> RecordingConnection:
        """Let the handler begin a request with acks=all and one batch for each (topic, batch)."""
        asked = [ProducePartition(topic, 0, memoryview(batch)) for topic, batch in parts]
        frame = encode_produce_request(
            VERSION, 1, ProduceRequest(transactional_id, -1, 60_000, asked), "test"
        )
        view = memoryview(bytearray(frame))[4:]
        header = parse_request_header(view)
        connection = connection or RecordingConnection()
        connection.expect()
        response = self._handler.handle(Request(cast(Any, connection), header, view[header.body :]))
        if response is not None:
            connection.send(cast(Any, response))
        return connection


def led_partition(topic: str, isr: tuple[int, ...] = (1, 2), **config: Any) -> LocalReplica:
    """Partition 0 of a topic on brokers 1 and 2, which 1 leads."""
    storage = MemoryStorage(random.Random(1))
    log = Log.open(storage, f"/data/{topic}-0", LogConfig(**config), now_ms=CLOCK.wall_ms())
    partition = LocalReplica(
        topic, (topic.encode(), 0), log, 1, ReplicationSettings(), PendingWork(lambda: None)
    )
    give_to(partition, 1, epoch=1, isr=isr)
    return partition


def give_to(partition: LocalReplica, broker: int, epoch: int, isr: tuple[int, ...] = (1, 2)) -> None:
    """Make the given broker the leader."""
    image = PartitionImage((1, 2), isr, broker, epoch, epoch)
    partition.update(image, lambda _: 1, CLOCK.monotonic())
