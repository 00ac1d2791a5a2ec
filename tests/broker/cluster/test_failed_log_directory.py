"""Running nodes with two log directories: a failure, moves and cordons, as an operator sees them."""

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing
from pathlib import Path

import aiohttp
import pytest

from chaos.harness.nemeses.directories import put_back, take_away
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.fetch_client import decode_fetch_response, encode_fetch_request
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.config import ConfigError, build_config
from kraft.server.config.sources import from_assignments
from kraft.server.data_directories import FormatError, claim_directories, locked_directories
from logstore.disk.storage import LocalStorage, StorageError
from logstore.log import Log
from tests.admin.support import CommandRunner, isolate
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, PatientObserver, until

kraft = CommandRunner()


class Site:
    """A controller, broker 1 with the directories `first` and `second`, and broker 2 with one directory."""

    def __init__(self, home: Path, stack: AsyncExitStack) -> None:
        self.plan = plan_cluster(1, 2, home)
        self.first = home / "first"
        self.second = home / "second"
        self.topics: list[str] = []
        self.client = ClusterClient(self.plan.bootstrap)
        self.observer = PatientObserver(self.client)
        settings = {
            "log.dirs": f"{self.first},{self.second}",
            "replica.high.watermark.checkpoint.interval.ms": "20",
        }
        self.others = OwnNodes(self.plan, stack, home)
        self.own = OwnNodes(self.plan, stack, home, settings)

    async def restart(self) -> None:
        await self.own.stop(self.plan.nodes[1])
        await self.own.start([self.plan.nodes[1]])

    async def place(self, path: Path, topic: str) -> int:
        make = AlterReplicaLogDirsRequest.AlterReplicaLogDir
        request = AlterReplicaLogDirsRequest([make(str(path), [make.AlterReplicaLogDirTopic(topic, [0])])])
        response = await self.observer.until(
            lambda: self.client.call(1, ApiKey.ALTER_REPLICA_LOG_DIRS, request)
        )
        return response.results[0].partitions[0].error_code

    async def create(self, topic: str, path: Path, factor: int = 2) -> None:
        assert await self.place(path, topic) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        await self.observer.admin.create_topic(topic, partitions=1, replication_factor=factor)
        await self.append(topic)
        await self.observer.until(lambda: self.observer.all_report_in_sync([1, 2], len(self.topics) + 1))
        self.topics.append(topic)
        await until(lambda: asyncio.to_thread((path / f"{topic}-0").exists))

    async def append(self, topic: str) -> int:
        async with asyncio.timeout(PATIENCE), IdempotentProducer(self.client) as producer:
            return await (await producer.send(topic, b"value", partition=0))

    async def until_offline(self, topic: str, replicas: list[int], asked: int = 2) -> None:
        """Wait until the `asked` broker knows both brokers as alive, and these replicas as offline."""

        async def is_shown() -> bool:
            (response,) = await self.observer.metadata_of([asked], (topic,))
            offline = [list(each.offline) for each in response.topics[0].partitions]
            return len(response.brokers) == 2 and offline == [replicas]

        await self.observer.until(is_shown)


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    async with AsyncExitStack() as stack:
        site = Site(tmp_path, stack)
        controller, first, second = site.plan.nodes
        await site.others.start([controller, second])
        await site.own.start([first])
        await stack.enter_async_context(site.client)
        await site.observer.until(lambda: site.observer.all_report_in_sync([1, 2]))
        isolate(monkeypatch, tmp_path)
        monkeypatch.setenv("KRAFT_BOOTSTRAP", site.plan.bootstrap)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        yield site


async def test_a_broker_serves_without_a_failed_directory_until_the_disk_returns(site: Site) -> None:
    await site.create("kept", site.first)
    await site.create("hit", site.second)
    take_away(site.second)
    assert await site.append("hit") == 1
    await site.until_offline("hit", [1])
    await site.until_offline("kept", [])
    await site.until_offline("hit", [1], asked=1)
    assert (await site.append("kept"), await site.append("hit")) == (1, 2)
    assert (
        await site.place(site.first, "hit")
        == await site.place(site.second, "kept")
        == ErrorCode.KAFKA_STORAGE_ERROR
    )
    first, second = (await kraft.run_json("log-dirs --broker 1"))["directories"]
    assert (first["error"], second["error"]) == (None, "offline (KAFKA_STORAGE_ERROR)")
    findings = (await kraft.run_json("doctor --observe 0", status=None))["findings"]
    advice = {each["rule"]: each["advice"] for each in findings}
    assert "disk-failed" in advice
    assert advice["under-replicated"] == "Repair the failed disk of broker 1, then restart broker 1."
    url = f"http://{HOST}:{site.plan.nodes[1].node_port}/metrics"
    async with aiohttp.request("GET", url) as response:
        samples = (await response.text()).splitlines()
    assert "kafka_server_replicamanager_offlinereplicacount 1.0" in samples
    assert f'kafka_log_logmanager_logdirectoryoffline{{logDirectory="{site.second}"}} 1.0' in samples

    await site.restart()
    await site.until_offline("hit", [1])
    await site.observer.until_in_sync("kept")
    assert not (site.first / "hit-0").exists()

    put_back(site.second)
    await site.restart()
    await site.observer.until_in_sync("hit", "kept")
    assert (site.second / "hit-0").exists()
    assert await site.append("hit") == 3


async def test_an_operator_retires_a_disk(site: Site) -> None:
    await site.create("t", site.second)
    assert (await kraft.run("log-dirs cordon 1", site.second)).rows[2].startswith("1 cordoned 1")
    assert await site.place(site.second, "later") == ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert "is cordoned" in (await kraft.run("log-dirs move 1 --to", site.second, status=1)).stderr
    assert "Choose from" in (await kraft.run("log-dirs cordon 1 /nowhere", status=1)).stderr
    refused = await kraft.run("configs set --broker 1 cordoned.log.dirs=/nowhere", status=1)
    assert "/nowhere is not in log.dirs" in refused.stderr

    preview = await kraft.run("log-dirs move 1 --from", site.second)
    assert "preview" in preview.stderr
    (planned,) = preview.rows[1:]
    assert planned.startswith("t 0 ")
    assert str(site.first) in planned
    await kraft.run("log-dirs move 1 --execute --throttle 1 --no-wait --from", site.second)
    assert f"{site.first} (future)" in (await kraft.run("log-dirs --broker 1 --replicas")).stdout
    assert await site.append("t") == 1
    assert "Cancelled 1 move" in (await kraft.run("log-dirs move 1 --cancel --execute")).stderr
    moved = await kraft.run("log-dirs move 1 --execute --throttle 1MB --from", site.second)
    assert "Moved 1 replica" in moved.stderr
    assert await site.append("t") == 2
    assert (site.first / "t-0").exists()
    assert not (site.second / "t-0").exists()

    await kraft.run("log-dirs cordon 1 --all")
    assert "only cordoned" in (await kraft.run("topics create u --replication-factor 2", status=1)).stderr
    await kraft.run("log-dirs uncordon 1", site.first)
    await kraft.run("topics create u --replication-factor 2")


def configured(home: Path, *settings: str):
    return build_config(
        from_assignments(
            ["node.id=1", f"log.dirs={home}/a,{home}/b", f"cluster.secret={'0' * 32}", *settings]
        )
    )


def test_a_first_start_needs_every_directory(tmp_path: Path) -> None:
    (tmp_path / "b").touch()
    config = configured(tmp_path, "cluster.id=first")
    with (
        locked_directories(config.log_dirs, config.log_dirs[1:]) as unlocked,
        pytest.raises(FormatError, match="b: File exists"),
    ):
        claim_directories(LocalStorage(), config, unlocked)
    assert not (tmp_path / "a/meta.properties").exists()


@pytest.mark.parametrize(
    ("value", "complaint"), [("/c", "/c is not in log.dirs"), ("*,/c", "the only entry")]
)
def test_a_wrong_cordon_in_the_file_is_refused(tmp_path: Path, value: str, complaint: str) -> None:
    with pytest.raises(ConfigError, match=complaint):
        configured(tmp_path, f"cordoned.log.dirs={value}")


async def search_by_time(site: Site) -> int:
    make = ListOffsetsRequest.ListOffsetsTopic
    request = ListOffsetsRequest(
        replica_id=-1, topics=[make("hit", [make.ListOffsetsPartition(timestamp=1)])]
    )
    response = await site.client.call(1, ApiKey.LIST_OFFSETS, request, PATIENCE)
    return response.topics[0].partitions[0].error_code


async def delete_records(site: Site) -> int:
    make = DeleteRecordsRequest.DeleteRecordsTopic
    request = DeleteRecordsRequest([make("hit", [make.DeleteRecordsPartition(0, 1)])])
    response = await site.client.call(1, ApiKey.DELETE_RECORDS, request, PATIENCE)
    return response.topics[0].partitions[0].error_code


async def fetch_in_version_5(site: Site) -> int:
    request = FetchRequest(-1, 0, 1, 1000, 0, 0, -1, [FetchPartition("hit", 0, -1, 0, -1, -1, 1000)], [], "")
    reader, writer = await asyncio.open_connection(HOST, site.plan.nodes[1].kafka_port)
    with closing(writer):
        writer.write(encode_fetch_request(5, 1, request, "test"))
        size = int.from_bytes(await reader.readexactly(4), "big")
        (result,) = decode_fetch_response(5, memoryview(await reader.readexactly(size))).results
    return result.error_code


@pytest.mark.parametrize(
    ("ask", "failing", "code"),
    [
        (search_by_time, "offset_for_time", ErrorCode.KAFKA_STORAGE_ERROR),
        (delete_records, "request_start", ErrorCode.KAFKA_STORAGE_ERROR),
        (fetch_in_version_5, "read", ErrorCode.NOT_LEADER_OR_FOLLOWER),
    ],
)
async def test_a_disk_that_fails_under_a_request_fails_only_its_partition(
    site: Site, monkeypatch: pytest.MonkeyPatch, ask, failing: str, code: ErrorCode
) -> None:
    def fail(log: Log, *arguments, **keywords) -> None:
        if log.directory.startswith(str(site.second)):
            raise StorageError(log.directory, "Input/output error") from OSError(errno.EIO, "")
        return working(log, *arguments, **keywords)

    assert await site.place(site.second, "hit") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    make = CreateTopicsRequest.CreatableTopic
    topic = make("hit", -1, -1, [make.CreatableReplicaAssignment(0, [1])])
    await site.client.call(1, ApiKey.CREATE_TOPICS, CreateTopicsRequest([topic]), PATIENCE)
    await site.append("hit")
    working = getattr(Log, failing)
    monkeypatch.setattr(Log, failing, fail)
    assert await ask(site) == code
    await site.until_offline("hit", [1])
