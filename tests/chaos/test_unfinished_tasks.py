"""Retention and unfinished tasks, in a simulated cluster whose records expire after two seconds."""

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from logging.handlers import BufferingHandler

import pytest

from chaos.cluster import scenarios
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.workers import LastWorker, TaskWriter, Worker, queue_of
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.queues.queue import prepare_queue
from coordinator.share_state.commands import PackedState
from coordinator.share_state.shard import ShareStateShard
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.share_groups.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.server.broker.shares.leader import retention
from kraft.server.broker.shares.state.persister import StatePersister
from metadata.configs.topic_keys import KEEPS_UNFINISHED_TASKS
from metadata.records import ConfigResourceType
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster

TOPIC = "tasks"
BROKERS = (1, 2, 3)
EXPIRY = 4.0
"""Seconds in which all records expire, and each broker applies retention."""


class Operator(SimulatedClient):
    act: Callable[[ClusterClient], Awaitable[None]]

    async def work(self, cluster: ClusterClient) -> None:
        await self.act(cluster)


class Site(ClusterHistory):
    """A cluster with a topic that keeps unfinished tasks."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self._numbers = iter(range(50))
        for machine in self._machines.values():
            machine.start()
        self._await("the cluster does not come up", 30.0, self._serves)
        self.operate(self._create)
        self.key = self.image.topics.by_name[TOPIC].topic_id.bytes, 0

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {"log.retention.check.interval.ms": "500"}

    async def _create(self, cluster: ClusterClient) -> None:
        await prepare_queue(cluster, queue_of(self._context)._replace(from_first=True), 3)
        configs = {KEEPS_UNFINISHED_TASKS: "true", "retention.ms": "2000", "segment.ms": "300"}
        await Admin(cluster).create_topic(TOPIC, partitions=1, replication_factor=3, configs=configs)

    def operate(self, act: Callable[[ClusterClient], Awaitable[None]]) -> None:
        operator = Operator(self._context, next(self._numbers))
        operator.act = act
        operator.start()
        self._await("the operator does not finish", 30.0, lambda: operator.done)

    def start(self, kind: type[SimulatedClient]) -> SimulatedClient:
        client = kind(self._context, next(self._numbers))
        client.start()
        return client

    def finish(self, *clients: SimulatedClient) -> None:
        for client in clients:
            client.stop()
        self._await("a client does not finish", 60.0, lambda: all(each.done for each in clients))

    def send_tasks(self) -> int:
        """Returns the log's end."""
        writer = self.start(TaskWriter)
        self._run_for(4.0)
        self.finish(writer)
        self._run_for(0.5)
        return max(self.replica(each, self.key).log.end_offset for each in BROKERS)

    def starts(self) -> set[int]:
        return {replica.log.start_offset for each in BROKERS if (replica := self.replica(each, self.key))}

    def starts_after_expiry(self) -> set[int]:
        self._run_for(EXPIRY)
        return self.starts()

    def restart(self) -> None:
        for each in BROKERS:
            self._machines[each].crash(power_lost=False)
            self._machines[each].start()
            self._await("the broker does not come back", 30.0, self._serves)

    def deleted_tasks(self, group: str) -> int:
        brokers = (self._machines[each].process.broker for each in BROKERS)
        return max(each.context.shares.retention.deleted_tasks(group, self.key) for each in brokers)


async def move(group: str, offset: int, cluster: ClusterClient) -> None:
    topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
    topics = [topic(TOPIC, [topic.AlterShareGroupOffsetsRequestPartition(0, offset)])]
    await Coordinator(cluster, CoordinatorType.GROUP, group).ask(
        ApiKey.ALTER_SHARE_GROUP_OFFSETS,
        AlterShareGroupOffsetsRequest(group, topics),
        lambda response: ErrorCode.of(response.error_code),
        20.0,
    )


async def configure(name: str, value: str, cluster: ClusterClient) -> None:
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [resource.AlterableConfig(name=name, value=value)]
    request = IncrementalAlterConfigsRequest([resource(ConfigResourceType.TOPIC, TOPIC, configs)])
    assert not (await cluster.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request)).responses[0].error_code


def live_through_a_topics_life() -> None:
    log = BufferingHandler(10**6)
    patches = pytest.MonkeyPatch()
    logging.getLogger("kraft.shares").addHandler(log)
    logging.getLogger("kraft.shares").setLevel(logging.WARNING)
    site = Site(Plan(0, scenario=scenarios.QUEUES))

    def warnings() -> int:
        return sum(each.getMessage() == "share.tasks.deleted" for each in log.buffer)

    end = site.send_tasks()
    assert end > 0
    assert site.starts_after_expiry() == {0}, "no worker has opened the topic"

    site.operate(partial(move, "slow", 0))
    site.finish(site.start(LastWorker))
    assert site.starts_after_expiry() == {0}, "a second group has finished nothing"

    with patches.context() as patch:
        find = StatePersister.find_starts

        async def find_some(persister: StatePersister) -> tuple[list, bool]:
            return (await find(persister))[0], False

        patch.setattr(StatePersister, "find_starts", find_some)
        site.operate(partial(move, "slow", end))
        assert site.starts_after_expiry() == {0}, "a silent coordinator may have a third group"
    assert site.starts_after_expiry() == {end}, "finished tasks expire"

    later_end = site.send_tasks()
    site.restart()
    assert later_end > end
    assert site.starts_after_expiry() == {end}, "new leaders keep the tasks too"
    assert (warnings(), site.deleted_tasks("workers")) == (0, 0)

    site.operate(partial(configure, "retention.bytes", "0"))
    assert site.starts_after_expiry() == {later_end}, "the size limit applies"
    assert warnings() >= 2
    assert site.deleted_tasks("workers") == site.deleted_tasks("slow") == later_end - end

    site.operate(partial(configure, "retention.bytes", "-1"))
    site.operate(partial(configure, KEEPS_UNFINISHED_TASKS, "false"))
    patches.setattr(retention, "MOST_REMEMBERED", 1)
    log.flush()
    last_end = site.send_tasks()
    assert site.starts_after_expiry() == {last_end}, "any other topic loses its tasks"
    assert warnings() >= 2
    assert [bool(site.deleted_tasks(each)) for each in ("workers", "slow")].count(True) == 1
    patches.setattr(retention, "REMEMBERED_FOR", 0.0)
    assert site.deleted_tasks("workers") == site.deleted_tasks("slow") == 0


def test_a_topic_keeps_unfinished_tasks_or_warns() -> None:
    in_a_child(live_through_a_topics_life)


def work_during_failovers(seed: int) -> None:
    finished = [0]
    write = ShareStateShard.write

    def noting(shard: ShareStateShard, name: bytes, change: PackedState, *now: float) -> object:
        finished.append(max(finished[-1], change.start_offset))
        return write(shard, name, change, *now)

    pytest.MonkeyPatch().setattr(ShareStateShard, "write", noting)
    site = Site(Plan(seed, scenario=scenarios.QUEUE_FAILOVERS))
    writer = site.start(TaskWriter)
    site._faults.begin()
    for has_worker in (False, True, False):
        workers = [site.start(Worker)] if has_worker else []
        for _ in range(60):
            site._run_for(0.1)
            assert max(site.starts(), default=0) <= finished[-1]
        for worker in workers:
            worker.stop()
    site._faults.heal()
    site.finish(writer)
    site.finish(site.start(LastWorker))
    assert site.starts_after_expiry() == {finished[-1]} != {0}


@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.simulation) for each in (1, 2))])
def test_no_replica_deletes_an_unfinished_task_during_failovers(seed: int) -> None:
    in_a_child(work_during_failovers, seed)
