"""A cluster on either side of a mirror, driven by plain requests."""

from contextlib import asynccontextmanager

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import (
    DESCRIBE_MIRROR,
    LIST_MIRRORS,
    PUT_MIRROR,
    STOP_MIRROR_TOPICS,
    MirrorSettings,
    MirrorSource,
    MirrorState,
    MirrorTopics,
    ProgressQuery,
    PutMirror,
)
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.records import build_batch, headers, records
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import CommandRunner
from tests.cluster.test_full_disks import PATIENT
from tests.forked_nodes import forked_cluster
from tests.waiting import FAILED_REQUESTS, PATIENCE, equal_to, until

SETTINGS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "schema.registry.first.id": "1",  # the ids of two sides can then collide, as with Confluent's registry
}
MIRROR = "old"


@asynccontextmanager
async def running_side(directory, brokers=1, settings=()):
    directory.mkdir()
    plan = plan_cluster(1, brokers, directory)
    async with (
        forked_cluster(plan, SETTINGS | dict(settings)) as nodes,
        ClusterClient(plan.bootstrap, PATIENT) as client,
    ):
        await nodes.start()
        yield Side(nodes, client)


class Side:
    def __init__(self, nodes, client):
        self.nodes = nodes
        self.client = client
        self.bootstrap = nodes.plan.bootstrap

    async def kraft(self, line, **options):
        return await CommandRunner().run(line, "-b", self.bootstrap, **options)

    async def json(self, line):
        return await CommandRunner().run_json(f"{line} -b", self.bootstrap)

    async def call(self, call, argument, broker=-1):
        request = PrivateCallRequest(call.name, msgspec.json.encode(argument), 60_000)
        response = await self.client.call_any(ApiKey.PRIVATE_CALL, request, PATIENCE, first=broker)
        if response.error_code:
            raise KafkaError(ErrorCode(response.error_code), response.error_message or "")
        return call.decode_reply(bytes(response.reply))

    async def ask_each(self, call, argument):
        await self.client.metadata([])
        return [await self.call(call, argument, broker) for broker in tuple(self.client.brokers)]

    async def mirror(self, source, **settings):
        asked = PutMirror(MIRROR, MirrorSettings(refresh_ms=200, **settings), MirrorSource(source.bootstrap))
        return await self.call(PUT_MIRROR, asked)

    async def refresh(self):
        return await self.ask_each(DESCRIBE_MIRROR, ProgressQuery(MIRROR, refreshes=True))

    async def problems(self):
        return {
            problem.topic: problem.kind.value
            for progress in await self.refresh()
            for problem in progress.problems
        }

    async def promote(self, *topics):
        """Returns the stop offsets by topic."""
        await self.call(STOP_MIRROR_TOPICS, MirrorTopics(MIRROR, topics or None))

        async def listed():
            found = [
                topic for listing in await self.ask_each(LIST_MIRRORS, Nothing()) for topic in listing.topics
            ]
            return [topic for topic in found if not topics or topic.name in topics]

        found = await until(listed, lambda found: all(topic.state is MirrorState.STOPPED for topic in found))
        return {topic.name: topic.stop_offsets for topic in found}

    async def at_leader(self, topic, index, key, request):
        await self.client.refresh([topic])
        return await self.client.call((await self.client.leader(topic, index)).node_id, key, request)

    async def append(self, topic, *values, index=0, timestamp=-1, **producer):
        batch = memoryview(build_batch([(timestamp, b"key", value) for value in values], **producer))
        request = ProduceRequest(None, -1, 60_000, [ProducePartition(topic, index, batch)])
        response = await until(
            lambda: self.at_leader(topic, index, ApiKey.PRODUCE, request),
            lambda found: not ErrorCode(found.results[0].error_code).retriable,
            despite=FAILED_REQUESTS,
        )
        return response.results[0]

    async def fetch(self, topic, offset=0, index=0, last_epoch=-1):
        partition = FetchPartition(topic, index, -1, offset, last_epoch, -1, 1 << 20)
        request = FetchRequest(-1, 0, 0, 1 << 20, 1, 0, -1, [partition], [], "")
        (result,) = (await self.at_leader(topic, index, ApiKey.FETCH, request)).results
        if result.error_code:
            raise KafkaError(ErrorCode(result.error_code))
        return result

    async def values(self, topic, offset=0, index=0):
        """The values of stable records, aborted ones included, by offset."""
        found = {}
        while True:
            data = (await self.fetch(topic, offset, index)).records.view
            if not data:
                return found
            for at, header in headers(data):
                if not header.is_control:
                    found |= {
                        record.offset: record.value for record in records(data, at) if record.offset >= offset
                    }
                offset = header.next_offset

    async def has(self, topic, expected, index=0):
        await until(
            lambda: self.values(topic, min(expected), index), equal_to(expected), despite=FAILED_REQUESTS
        )
