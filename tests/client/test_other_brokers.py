"""Brokers that differ from kraft-node: older versions, ZooKeeper's controller, and slow lookups."""

import struct
from typing import Any

from msgspec.structs import replace

from kafkawire import messages
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, ClusterOptions


async def test_an_older_broker_is_asked_in_its_newest_version_of_api_versions(fake: Any) -> None:
    respond = fake.respond
    asked = []
    response = messages.response_class(ApiKey.API_VERSIONS)
    refusal = response(ErrorCode.UNSUPPORTED_VERSION, [response.ApiVersion(ApiKey.API_VERSIONS, 0, 3)])

    def respond_as_kafka_2_8(node_id: int, frame: bytes) -> bytes | None:
        key, version, correlation_id = struct.unpack_from(">hhi", frame)
        if key == ApiKey.API_VERSIONS:
            asked.append(version)
            if version > 3:
                return messages.encode_response(key, 0, correlation_id, refusal)
        return respond(node_id, frame)

    fake.respond = respond_as_kafka_2_8
    async with ClusterClient(fake.bootstrap) as cluster:
        await cluster.refresh()
    assert asked == [4, 3]


async def test_a_change_goes_to_the_controller_if_brokers_do_not_forward(fake: Any) -> None:
    metadata = fake.metadata
    fake.metadata = lambda *request: replace(metadata(*request), controller_id=2)
    fake.before = lambda node_id, key: setattr(fake, "controller_misses", int(node_id != 2))
    async with ClusterClient(fake.bootstrap) as cluster:
        await Admin(cluster, timeout=5).create_topic("new")
    assert [node_id for node_id, key in fake.requests if key is ApiKey.CREATE_TOPICS] == [1, 2]


async def test_a_lookup_gets_more_time_if_all_brokers_are_slow(fake: Any) -> None:
    options = ClusterOptions(metadata_timeout=0, slow_metadata_timeout=10)
    async with ClusterClient(fake.bootstrap, options) as cluster:
        await cluster.refresh()
    assert set(cluster.brokers) == {1, 2}


async def test_a_new_topic_waits_for_the_deletion_of_its_predecessor(fake: Any) -> None:
    create = fake.create_topics
    codes = [ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.NONE]

    def create_later(node_id: int, request: Any) -> Any:
        response = create(node_id, request)
        response.topics[0].error_code = codes.pop(0)
        return response

    fake.create_topics = create_later
    async with ClusterClient(fake.bootstrap) as cluster:
        await Admin(cluster).create_topic("new")
    assert not codes
