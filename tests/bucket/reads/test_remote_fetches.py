"""Requests for tiered records, on shipped brokers in virtual time."""

import asyncio
import gc
from functools import partial

import pytest

from chaos.bucket import stores
from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from chaos.mirrors.operators import call
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.private.mirrors import (
    COMPARE_MIRROR,
    PUT_MIRROR,
    ComparedRange,
    MirrorSettings,
    MirrorSource,
    PutMirror,
)
from kafkawire.private.queues import DESCRIBE_TASKS
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest
from kafkawire.protocol.share_groups.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.server.broker.handlers.records.fetched import FetchResults
from logstore.remote.reads.cache import KEPT_FOR
from metadata.configs.remote_read_keys import CACHE_BYTES, REMOTE_READS
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster

BATCH = build_batch([(1000, None, bytes(range(250)) * 200)])
SERVED = (0, len(BATCH))
NOTHING = (0, 0)
OLD = [("old", index) for index in range(3)]
LOCAL = ("local", 0)
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}


class Scene:
    """Each partition has one batch. `took` has the virtual seconds of the last request."""

    def __init__(self, settings=None, brokers=1):
        cluster = scripted_cluster(settings, brokers=brokers)
        self.cluster = cluster
        self.world = cluster.world
        self.took = 0.0
        for name, configs in (("old", TIERED), ("local", {"retention.ms": "-1"})):
            shape = {"partitions": 3, "replication_factor": brokers, "configs": configs}
            cluster.do(partial(self._create, name, shape))
        self.world.run_for(1)
        for key in (*OLD, LOCAL):
            request = ProduceRequest(None, -1, 9000, [ProducePartition(*key, memoryview(BATCH))])
            assert (
                not self.ask(ApiKey.PRODUCE, request, next(cluster.replicas(key)).local_id)
                .results[0]
                .error_code
            )
        self.logs = [replica.log for key in OLD for replica in cluster.replicas(key)]
        self.world.until("nothing is offloaded", lambda: all(log.has_remote_head for log in self.logs))
        self.service = cluster.broker(1).context.bucket.service

    async def _create(self, name, shape, client):
        await Admin(client).create_topic(name, **shape)

    def ask(self, key, request, broker=1, version=None, clients=1):
        async def ask(client):
            await client.refresh()
            connections = [await client.connection(broker, str(number)) for number in range(clients)]
            began = self.world.simulator.now
            responses = await asyncio.gather(
                *(connection.send(key, request, version) for connection in connections)
            )
            self.took = self.world.simulator.now - began
            return responses[-1]

        return self.cluster.do(ask)

    def fetch(self, *keys, min_bytes=1, max_bytes=10**6, **options):
        parts = [FetchPartition(*key, -1, 0, -1, -1, 10**6) for key in keys]
        request = FetchRequest(-1, 100 * min_bytes, min_bytes, max_bytes, 1, 0, -1, parts, [], "")
        return [
            (topic.error_code, topic.records.size)
            for topic in self.ask(ApiKey.FETCH, request, **options).results
        ]

    def search(self, *keys, timeout_ms=0):
        topic = ListOffsetsRequest.ListOffsetsTopic
        topics = [topic(name, [topic.ListOffsetsPartition(index, timestamp=5)]) for name, index in keys]
        response = self.ask(ApiKey.LIST_OFFSETS, ListOffsetsRequest(topics=topics, timeout_ms=timeout_ms))
        return [
            (partition.error_code, partition.offset)
            for topic in response.topics
            for partition in topic.partitions
        ]

    def slow_down(self, seconds):
        stores.SLOW_LATENCY = (seconds / 2, seconds / 2)
        self.world.stores.faults.append(StoreFault(Trouble.SLOW))


def a_slow_read_finishes_into_the_cache_and_delays_nobody_else():
    """Aiven's plugin 479, 584 and 696; KAFKA-19763."""
    scene = Scene()
    scene.slow_down(20)
    gc.freeze()
    assert scene.fetch(OLD[0], clients=10) == [NOTHING]
    assert scene.took == pytest.approx(0.5, abs=0.1)
    assert scene.fetch(*OLD, LOCAL, clients=10) == [NOTHING] * 3 + [SERVED]
    assert scene.took < 0.1
    scene.world.run_for(1)
    gc.collect()  # simulated timers keep their callbacks
    assert not any(
        type(candidate) is FetchResults and candidate.awaited_remote for candidate in gc.get_objects()
    )
    scene.world.run_for(20)
    assert scene.fetch(*OLD) == [SERVED] * 3
    assert (scene.service.reads.requests, scene.service.access.problems) == (3, {})
    scene.world.run_for(KEPT_FOR + 1)
    assert not scene.service.reads.cache.size


def remote_bytes_count_towards_the_limit_of_a_fetch():
    """KAFKA-19462 and 19795."""
    scene = Scene()
    assert scene.fetch(*OLD, min_bytes=0) == [SERVED] * 3
    assert scene.fetch(*OLD, LOCAL, max_bytes=1) == [SERVED] + [NOTHING] * 3
    assert scene.fetch(LOCAL, *OLD, max_bytes=2 * len(BATCH) + 99) == [SERVED] * 2 + [NOTHING] * 2


def errors_are_retriable_and_make_no_client_spin():
    """KAFKA-19599."""
    scene = Scene()
    scene.world.stores.faults.append(StoreFault(Trouble.THROTTLES))
    for code in (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.REPLICA_NOT_AVAILABLE):
        assert scene.search(OLD[0]) == [(code, -1)]
        assert scene.fetch(OLD[0], LOCAL) == [(code, 0), SERVED]
        assert scene.took < 0.1
        for version, shown in ((12, code), (4, ErrorCode.NOT_LEADER_OR_FOLLOWER)):
            scene.world.run_for(2)
            assert scene.fetch(OLD[0], version=version) == [(shown, 0)]
            assert scene.took >= 0.5
        assert "503" in scene.service.access.problems["reads of tiered topics"]
        if code is ErrorCode.KAFKA_STORAGE_ERROR:
            scene.cluster.machines[1].crash(power_lost=False)
            scene.cluster.machines[1].start()
            scene.world.until("the broker does not start", scene.cluster.serves)
            scene.world.run_for(1)
            scene.world.until("no replica leads", lambda: not scene.cluster.broker(1).replicas.candidates)
    scene.world.stores.faults.clear()
    scene.world.until("the records do not return", lambda: scene.fetch(OLD[0], version=4) == [SERVED])


def searches_run_together_and_time_out():
    scene = Scene({"remote.list.offsets.request.timeout.ms": "2000"})
    scene.slow_down(5)
    for timeout_ms, seconds in ((0, 2), (1000, 1)):
        assert scene.search(*OLD, LOCAL, timeout_ms=timeout_ms) == [(ErrorCode.REQUEST_TIMED_OUT, -1)] * 3 + [
            (0, 0)
        ]
        assert scene.took == pytest.approx(seconds, abs=0.1)
    assert scene.search(*OLD, timeout_ms=3000) == [(0, 0)] * 3


def a_throttled_partition_gets_no_records_and_no_error():
    scene = Scene({"remote.log.manager.fetch.max.bytes.per.second": str(len(BATCH) // 4)})
    for served in (1, 2, 3):
        assert scene.fetch(*OLD, min_bytes=0) == [SERVED] * served + [NOTHING] * (3 - served)
        scene.world.run_for(3.5)


def a_session_gets_the_records_that_its_first_fetch_has_missed():
    scene = Scene()
    scene.slow_down(0.9)
    request = FetchRequest(-1, 100, 1, 10**6, 0, 0, 0, [FetchPartition(*OLD[0], -1, 0, -1, -1, 1)], [], "")
    first = scene.ask(ApiKey.FETCH, request)
    second = scene.ask(
        ApiKey.FETCH, request._replace(session_id=first.session_id, session_epoch=1, partitions=[])
    )
    assert [result.results[0].records.size for result in (first, second)] == [0, len(BATCH)]


def the_depth_of_a_queue_does_not_wait_for_its_age():
    scene = Scene()
    topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
    start = AlterShareGroupOffsetsRequest(
        "g", [topic("old", [topic.AlterShareGroupOffsetsRequestPartition(0, 0)])]
    )
    scene.ask(ApiKey.FIND_COORDINATOR, FindCoordinatorRequest("g", 0, ["g"]))
    scene.world.run_for(2)
    assert not scene.ask(ApiKey.ALTER_SHARE_GROUP_OFFSETS, start).error_code
    scene.slow_down(5)
    for has_age in (False, True):
        (tasks,) = scene.cluster.do(partial(call, DESCRIBE_TASKS, ["g"]))[0].partitions
        assert (tasks.depth, tasks.oldest_ms is not None) == (1, has_age)
        scene.world.run_for(5)


def a_mirror_compares_its_remote_records_with_a_slow_source():
    source = Scene()
    world = source.world
    copy = scripted_cluster(brokers=1, world=source.world)
    address = source.cluster.image.brokers[1].endpoint("PLAINTEXT")
    mirror = PutMirror(
        "m", MirrorSettings(("old",), replication_factor=1), MirrorSource(f"{address.host}:{address.port}")
    )
    copy.do(partial(call, PUT_MIRROR, mirror))
    world.run_for(5)
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    keys = [resource.AlterableConfig(key, 0, value) for key, value in TIERED.items()]
    tier = IncrementalAlterConfigsRequest([resource(2, "old", keys)])
    copy.do(lambda client: client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, tier))
    later = memoryview(build_batch([(10**10, None, b"in the next segment")]))
    source.ask(ApiKey.PRODUCE, ProduceRequest(None, -1, 9000, [ProducePartition(*OLD[0], later)]))
    world.run_for(KEPT_FOR)
    assert next(copy.replicas(OLD[0])).log.has_remote_head
    source.slow_down(0.8)
    assert copy.do(partial(call, COMPARE_MIRROR, ComparedRange("m", *OLD[0], 0, 1))).equal == 1


def values_that_older_releases_have_ignored_stand_for_the_defaults():
    scene = Scene({key.name: "0" for key in REMOTE_READS if key.name != CACHE_BYTES})
    assert scene.search(OLD[0]) == [(0, 0)]
    assert scene.fetch(*OLD, min_bytes=0) == [SERVED] * 3


def a_follower_serves_remote_records():
    scene = Scene(brokers=2)
    assert [scene.fetch(OLD[0], broker=broker) for broker in (1, 2)] == [[SERVED]] * 2


@pytest.mark.parametrize(
    "case",
    [
        a_slow_read_finishes_into_the_cache_and_delays_nobody_else,
        remote_bytes_count_towards_the_limit_of_a_fetch,
        errors_are_retriable_and_make_no_client_spin,
        searches_run_together_and_time_out,
        a_throttled_partition_gets_no_records_and_no_error,
        a_session_gets_the_records_that_its_first_fetch_has_missed,
        the_depth_of_a_queue_does_not_wait_for_its_age,
        a_mirror_compares_its_remote_records_with_a_slow_source,
        values_that_older_releases_have_ignored_stand_for_the_defaults,
        a_follower_serves_remote_records,
    ],
)
def test_remote_fetches(case) -> None:
    in_a_child(case)
