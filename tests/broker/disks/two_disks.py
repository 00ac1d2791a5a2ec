"""A broker's replicas and log directories on two disks in memory, under a controller that commits at once."""

import asyncio
import contextlib
import random
from uuid import UUID

from chaos.cluster.machines.failing_disks import DISKS, FailingStorage
from kafkawire.batches.header import headers
from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.cluster.registration import BrokerAddresses, BrokerIdentity, online_ids, registration
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.directory_watch import DirectoryWatch
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_moves import LogMoves
from kraft.server.broker.disks.log_names import parent_of
from logstore.steps import run
from metadata.controller.commands.all_commands import BrokerHeartbeat, LogDirsReport
from metadata.controller.decision import ControllerConfig
from metadata.records import Endpoint, PeerEndpoint
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.replicas import Replicas
from tests.metadata.conftest import Cluster
from tests.waiting import until

FIRST, SECOND = DISKS
SETTINGS = {"log.index.interval.bytes": "100", "log.flush.single.copy.enable": "false"}
SMALL_SEGMENTS = {"internal_segment_bytes": "250"}
ADDRESSES = BrokerAddresses((Endpoint("PLAINTEXT", "host1", 9092),), PeerEndpoint("host1", 9093))


class Machine:
    """Broker 1. `start` begins a new process, as after a kill."""

    def __init__(self, storage: FailingStorage | None = None) -> None:
        self.cluster = Cluster(ControllerConfig("cluster"))
        self.storage = storage or FailingStorage(random.Random(1))
        self.ids = {FIRST: UUID(int=101), SECOND: UUID(int=102)}
        self.rate = float("inf")
        self.start()

    def start(self, paths: tuple[str, ...] = DISKS) -> None:
        self.storage.kill()
        for path in paths:
            self.storage.make_directory(path)
        clock = SystemClock()
        configuration = BrokerConfiguration(1, SETTINGS)
        cluster = self.cluster
        directories = LogDirectories(
            self.storage, paths, clock, may_go_offline=True, on_offline_logs=self._logs_went_offline
        )
        self.directories = directories
        self.states = directories.states
        outbox: PendingWork[LocalReplica] = PendingWork(lambda: None, directories.checkpoints.log_truncated)
        self.replicas = Replicas(
            1, directories, configuration, outbox, lambda _: None, lambda _: None, lambda: None
        )
        self.moves = LogMoves(self.replicas, directories, clock, lambda: self.rate)
        self.report: LogDirsReport | None = None
        self.watch = DirectoryWatch(
            1, directories, configuration, clock, self.replicas.take_offline, self._send
        )
        cluster.incarnations += 1
        ids = tuple(self.ids[path] for path in paths)
        identity = BrokerIdentity(1, "cluster", UUID(int=cluster.incarnations), None, ids)
        self.states.ids = online_ids(identity, directories)
        cluster.now += 60
        cluster.ask(registration(identity, ADDRESSES, directories, -1))
        cluster.epochs[1] = cluster.broker(1).epoch
        self.settle()
        run(directories.stray_steps())
        self.moves.resume()

    def _logs_went_offline(self) -> None:
        self.watch.logs_went_offline()

    def _send(self, report: LogDirsReport | None) -> None:
        self.report = report

    def apply(self) -> None:
        """Apply the latest metadata."""
        self.watch.metadata_received(self.cluster.image)
        self.states.insist(lambda: self.directories.memory.record(self.cluster.image))
        self.replicas.apply(self.cluster.image, 0.0)

    def settle(self) -> None:
        """Apply metadata and send heartbeats, until nothing changes."""
        image = None
        while image is not self.cluster.image:
            image = self.cluster.image
            self.apply()
            self.cluster.ask(
                BrokerHeartbeat(1, self.cluster.epochs[1], image.offset, log_dirs_report=self.report)
            )
            self.cluster.report_equal_logs()

    def replace_disk(self, path: str) -> None:
        self.storage.mend()
        self.storage.remove_directory(path)
        self.ids[path] = UUID(int=self.ids[path].int + 100)

    def create(self, name: str, path: str, *others: int, **configs: str) -> None:
        """Create a topic with one partition, whose log on this broker lies in `path`."""
        self.directories.placement.prefer(name, 0, path)
        self.cluster.create(name, (1, *others), **SMALL_SEGMENTS, **configs)
        self.settle()

    def replica(self, name: str = "t") -> LocalReplica:
        return self.replicas.find(name, 0)

    def home(self, name: str = "t") -> str:
        return parent_of(self.replica(name).log.directory)

    def write(self, count: int, name: str = "t") -> None:
        for _ in range(count):
            self.replica(name).append(build_batch([(1000, b"key", b"value")]), 1, 0.0, 1000)

    def sync(self, name: str = "t") -> None:
        log = self.replica(name).log
        for file in self.directories.placement.take_unsynced_directories([log]) + log.files_to_sync():
            file.sync()
        log.synced_to(log.end_offset)

    def offsets(self, name: str = "t") -> list[int]:
        """The offsets that the log's files hold, from the log start on."""
        log = self.replica(name).log
        found = []
        offset = log.start_offset
        while offset < log.end_offset:
            records = log.read(offset, 1 << 20, up_to=log.end_offset)
            assert records.verify()
            found += [header.base_offset for _, header in headers(records.bytes())]
            offset = records.next_offset
        return found

    def fail(self, path: str) -> None:
        """Let a disk fail, and the broker notice that."""
        self.storage.fail(path)
        with self.states.tolerating():
            self.storage.sync_directory(path)
        run(self.replicas.change_roles())

    def logs(self, path: str) -> list[str]:
        """The logs in a directory, without their topic ids, and without deleted logs."""
        self.directories.deleted.remove()
        names = [name for name in self.storage.list(path) if name.startswith("t-")]
        return [name[:3] + name[36:] for name in names]

    async def finish_moves(self) -> None:
        running = asyncio.create_task(self.moves.run())
        await until(lambda: not len(self.moves) or running.done())
        running.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await running
