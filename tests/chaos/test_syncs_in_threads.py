"""The brokers of a simulated cluster sync nothing on their event loops, and lose nothing by that."""

import time
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import count

import pytest

from chaos.bucket.operators import configure
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.operator_client import TOPIC_RESOURCE
from chaos.cluster.machines.disconnects import Disconnect, disconnect_node
from chaos.cluster.plan import Plan
from chaos.cluster.scenarios import MOVING_LOGS
from chaos.cluster.simulation import ClusterHistory
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.apis import ApiKey
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from logstore.changes import ChangeKind
from logstore.disk.storage import DirectoryNames
from logstore.log import Log
from replication.fetches.fetcher import ReplicaFetcher
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from tests.chaos.children import in_a_child
from tests.chaos.watched_storage import WatchedStorage, syncs_while_serving

pytestmark = pytest.mark.cluster

TOPIC = "flushed"
BROKERS = (1, 2, 3)
SHAPE = {"brokers": 3, "controllers": 1, "rare_clients": ()}


class Operator(SimulatedClient):
    act: Callable[[ClusterClient], Awaitable[None]]

    async def work(self, cluster: ClusterClient) -> None:
        await self.act(cluster)


class Site(ClusterHistory):
    """Three brokers, and a topic with `flush.messages=1` whose segments have two batches of two records."""

    storage_class = WatchedStorage

    def __init__(self) -> None:
        super().__init__(Plan(0, scenario=Scenario(SHAPE, {"every": {}})))
        self._numbers = count()
        self._timestamps = count(0, 1000)
        self.start(*self._machines)
        self.operate(create)

    def _settings(self) -> dict[str, str]:
        often = ("log.retention.check.interval.ms", "log.flush.offset.checkpoint.interval.ms")
        return super()._settings() | dict.fromkeys(often, "300") | {"auto.leader.rebalance.enable": "false"}

    def start(self, *nodes: int) -> None:
        for each in nodes:
            self._machines[each].start()
        self._await("the cluster does not come up", 30.0, self._serves)
        for each in nodes:
            self._machines[each].storage.on_loop = ()

    def check_loops(self) -> None:
        assert [sync for each in BROKERS for sync in self._machines[each].storage.on_loop] == []

    def operate(self, act: Callable[[ClusterClient], Awaitable[None]]) -> None:
        operator = Operator(self._context, next(self._numbers))
        operator.act = act
        operator.start()
        assert self.simulator.run(self.simulator.now + 30.0, lambda: operator.done)

    @property
    def leader(self) -> int:
        return self.image.topics.by_name[TOPIC].partitions[0].leader

    def replica_on(self, broker: int) -> LocalReplica:
        return self.replica(broker, (self.image.topics.by_name[TOPIC].topic_id.bytes, 0))

    def append(self, batches: int) -> None:
        self._run_for(1.0)  # the leader learns of its role
        replica = self.replica_on(self.leader)
        machine = self._machines[self.leader]
        for _ in range(batches):
            batch = build_batch([(next(self._timestamps), None, bytes(10))] * 2)
            end = replica.log.end_offset
            while replica.log.end_offset == end:  # a roll comes first
                now = machine.clock.monotonic()
                now_ms = machine.clock.wall_ms()
                machine.process.loop.call_soon(replica.append, batch, 1, now, now_ms)
                self._run_for(0.01)

    def all_logs(self, complaint: str, holds: Callable[[Log], bool]) -> None:
        self._await(complaint, 30.0, lambda: all(holds(self.replica_on(each).log) for each in BROKERS))
        self._run_for(1.0)
        self.check_loops()

    def diverge(self, batches: int) -> None:
        """Depose a leader that has two batches of its own, and give the next leader other batches."""
        old = self.leader
        heal = disconnect_node(self._streams, self._machines.values(), old, Disconnect.PEERS)
        self.append(2)
        self._await("no failover", 30.0, lambda: self.leader not in (old, -1))
        self.append(batches)
        self._run_for(2.0)
        heal()
        end = self.replica_on(self.leader).log.end_offset
        self.all_logs("the old leader does not follow", lambda log: log.end_offset == end)
        assert self.replica_on(old).is_in_isr

    def outrun_a_follower(self) -> None:
        """Let retention pass the end of a stopped follower, which must then empty its log."""
        away = self.leader % 3 + 1
        self._machines[away].crash(power_lost=False)
        self.append(20)
        self._run_for(10.0)
        self.start(away)
        end = self.replica_on(self.leader).log.end_offset
        self.all_logs("the emptied log is not copied", lambda log: log.end_offset == end)

    def lose_power(self) -> None:
        self.check_loops()
        for each in BROKERS:
            self._machines[each].crash(power_lost=True)
        self.start(*BROKERS)


async def create(cluster: ClusterClient) -> None:
    configs = {"flush.messages": "1", "segment.ms": "1500", "retention.ms": "-1", "retention.bytes": "1000"}
    await Admin(cluster).create_topic(TOPIC, partitions=1, replication_factor=3, configs=configs)


async def delete_records(leader: int, offset: int, cluster: ClusterClient) -> None:
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    request = DeleteRecordsRequest([topic(TOPIC, [topic.DeleteRecordsPartition(0, offset)])], 5000)
    await Admin(cluster).topic(TOPIC)
    (result,) = (await cluster.call(leader, ApiKey.DELETE_RECORDS, request)).topics[0].partitions
    assert (result.error_code, result.low_watermark) == (0, offset)


def live_through_a_topics_life() -> None:
    site = Site()
    site.append(3)
    site.all_logs("nothing is copied", lambda log: log.end_offset == 6)
    site.diverge(1)
    site.diverge(20)
    site.all_logs("retention deletes nothing", lambda log: log.first_segment_offset > 12)
    site.outrun_a_follower()

    site.operate(lambda cluster: Admin(cluster).delete_topic(TOPIC))
    site.operate(create)
    site.append(4)
    site.all_logs("the new topic is not copied", lambda log: log.end_offset == 8)
    site.operate(partial(delete_records, site.leader, 5))
    site.append(4)
    site.all_logs("no roll", lambda log: (log.first_segment_offset, log.end_offset) == (4, 16))
    site.operate(partial(delete_records, site.leader, 7))
    site.lose_power()
    assert {site.replica_on(each).log.start_offset for each in BROKERS} == {7}


def test_failovers_deletions_and_a_new_topic_sync_in_threads() -> None:
    in_a_child(live_through_a_topics_life)


@pytest.mark.simulation
@pytest.mark.parametrize(
    ("layer", "seed", "scenario"),
    [("cluster", 3, MOVING_LOGS), ("mirrors", 1, RANDOM), ("damage", 1, RANDOM), ("damage", 5, RANDOM)],
)
def test_moves_truncations_and_repairs_sync_in_threads(layer: str, seed: int, scenario: Scenario) -> None:
    assert in_a_child(syncs_while_serving, layer, seed, scenario) == []


def elect_a_replica_with_a_queued_sync() -> None:
    site = Site()
    site.append(3)
    site.all_logs("nothing is copied", lambda log: log.end_offset == 6)
    old = site.leader
    followers = [each for each in BROKERS if each != old]
    for each in followers:
        machine = site._machines[each]
        machine.disk.conditions.stall = 2.0
        log = site.replica_on(each).log
        sync = iter([DirectoryNames(machine.storage, log.directory)])
        machine.process.loop.call_soon(log.changes.submit, sync, ChangeKind.BARRIER)
    site._run_for(0.01)
    site._machines[old].crash(power_lost=False)
    site._await("no failover", 1.5, lambda: site.leader in followers)
    site._run_for(0.2)
    elected = site.replica_on(site.leader)
    assert elected.log.busy_for_appends() is not None
    assert not isinstance(elected.role, LeaderRole)
    for each in followers:
        site._machines[each].disk.conditions.stall = 0.0
    site._await("the elected replica does not lead", 5.0, lambda: isinstance(elected.role, LeaderRole))
    site.append(1)
    site._await("nothing is committed", 5.0, lambda: elected.high_watermark == 8)
    site.check_loops()


def test_an_elected_replica_leads_after_its_queued_sync() -> None:
    in_a_child(elect_a_replica_with_a_queued_sync)


def fail_over_beside_checkpoints() -> None:
    site = Site()
    site.append(1)
    old = site.leader
    for each in BROKERS:
        site._machines[each].storage.replaced_on_loop = ()
        site._machines[each].storage.named_on_loop = site._machines[each].storage.replaced_on_loop
    site._machines[old].crash(power_lost=False)
    site._await("no failover", 30.0, lambda: site.leader not in (old, -1))
    site._run_for(11.0)
    assert [path for each in BROKERS for path in site._machines[each].storage.replaced_on_loop] == []
    assert [path for each in BROKERS for path in site._machines[each].storage.named_on_loop] == []


def test_neither_a_failover_nor_a_checkpoint_replaces_a_file_on_the_loop() -> None:
    in_a_child(fail_over_beside_checkpoints)


def roll_and_delete() -> None:
    site = Site()
    site.append(0)
    for each in BROKERS:
        site._machines[each].storage.named_on_loop = ()
    site.append(20)
    site.all_logs("no retention", lambda log: log.end_offset == 40 and log.first_segment_offset > 12)
    # An erasure after `segment.ms` would swap a segment, and each swap renames its files on the loop.
    site.operate(partial(configure, (TOPIC_RESOURCE, TOPIC), {"segment.ms": "3600000"}))
    site.operate(partial(delete_records, site.leader, 39))
    site.all_logs("no deletion", lambda log: log.first_segment_offset == 36)
    paths = [path for each in BROKERS for path in site._machines[each].storage.named_on_loop]
    assert [path for path in paths if f"/{TOPIC}-0/" in path] == []


def test_rolls_and_retention_change_no_name_on_the_loop() -> None:
    in_a_child(roll_and_delete)


def hang_in_a_removal() -> None:
    site = Site()
    site.append(0)
    machine = site._machines[1]
    machine.disk.conditions.stall = 60.0
    site.operate(lambda cluster: Admin(cluster).delete_topic(TOPIC))
    stalls = machine.process.broker.context.stalls
    site._await("the hang is not noticed", 5.0, lambda: stalls.in_cooldown(machine.clock.monotonic()))


@pytest.mark.skipif(not hasattr(time, "pthread_getcpuclockid"), reason="needs the clocks of threads")
def test_background_work_that_hangs_is_a_stall() -> None:
    in_a_child(hang_in_a_removal)


def catch_up_over_many_rolls() -> None:
    site = Site()
    away = site.leader % 3 + 1
    received = []
    site._machines[away].crash(power_lost=False)
    site.append(8)
    apply_steps = ReplicaFetcher.apply_steps

    def counted(fetcher, reply, payload, now):
        received.append(len(payload) * (fetcher.local_id == away))
        return apply_steps(fetcher, reply, payload, now)

    ReplicaFetcher.apply_steps = counted
    site.start(away)
    site.all_logs("the log is not copied", lambda log: log.end_offset == 16)
    log = site.replica_on(away).log
    assert (log.segment_count, sum(received)) == (4, log.size)


def test_a_follower_that_rolls_gets_each_record_once() -> None:
    in_a_child(catch_up_over_many_rolls)


def save_a_start_that_followers_learn_late() -> None:
    site = Site()
    site.append(2)
    site.all_logs("nothing is copied", lambda log: log.end_offset == 4)
    replica = site.replica_on(site.leader)
    process = site._machines[site.leader].process
    saved: list[bool] = []

    async def save() -> None:
        saved.append(await process.broker.context.durable_starts.save({replica: 2}, 0.0))

    process.loop.call_soon(lambda: process.spawn(save()))
    site._run_for(2.0)
    assert saved == [], "no replica starts at that offset yet"
    site.operate(partial(delete_records, site.leader, 2))
    site._await("no retry", 5.0, lambda: saved == [True])


def test_saving_a_start_is_retried_until_all_replicas_have_it() -> None:
    in_a_child(save_a_start_that_followers_learn_late)


def save_a_start_without_a_link() -> None:
    site = Site()
    site.append(2)
    site.operate(partial(delete_records, site.leader, 2))
    replica = site.replica_on(site.leader)
    process = site._machines[site.leader].process
    starts = process.broker.context.durable_starts
    saved = []

    async def save() -> None:
        saved.append(await starts.save({replica: 2}, 0.0))
        starts._base.broker_links.peer = lambda _: None  # as while the broker stops
        saved.append(await starts.save({replica: 2}, 0.0))

    process.loop.call_soon(lambda: process.spawn(save()))
    site._await("no answer", 15.0, lambda: len(saved) == 2)
    assert saved == [True, False]


def test_a_follower_that_cannot_be_asked_has_not_saved_a_start() -> None:
    in_a_child(save_a_start_without_a_link)
