"""Requests with thousands of items are answered without blocking other requests."""

import select
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import MAX_MESSAGE, ErrorCode
from kafkawire.messages import MAX_REQUEST_ITEMS
from kafkawire.protocol.cluster.metadata import MetadataRequest
from kraft.launch.local_cluster import plan_cluster
from kraft.server.broker.handlers.cluster.metadata import MAX_AUTO_CREATED
from metadata.configs.keys import BROKER_KEYS
from tests.node.test_internal_topics import ask
from tests.own_nodes import OwnNodes

MANY = MAX_REQUEST_ITEMS // 2
RESOURCES = 1_750_000 // sum(len(name) + 1 for name in BROKER_KEYS)
"""Resources that name all keys, within the node's limit of 2 MB for a request."""
OTHERS = 30
"""Responses that another client gets during a long request. A blocking request would allow only one."""


def answered_meanwhile(long: Any, other: Any) -> int:
    """Count the responses to `other` before `long` is answered."""
    count = 0
    while not select.select([long.socket], [], [], 0)[0]:
        other.call(ApiKey.API_VERSIONS, 1)
        count += 1
    return count


LONG: Mapping[str, tuple[int, int, Mapping[str, Any]]] = {
    "names nobody knows": (
        ApiKey.METADATA,
        9,
        {"topics": [{"name": f"m{n}"} for n in range(MANY)], "allow_auto_topic_creation": False},
    ),
    "groups": (
        ApiKey.FIND_COORDINATOR,
        4,
        {"key_type": 0, "coordinator_keys": [f"group-{n}" for n in range(MANY)]},
    ),
    "positions": (
        ApiKey.LIST_OFFSETS,
        7,
        {
            "replica_id": -1,
            "isolation_level": 0,
            "topics": [
                {
                    "name": "nowhere",
                    "partitions": [
                        {"partition_index": n, "current_leader_epoch": -1, "timestamp": -1}
                        for n in range(MANY)
                    ],
                }
            ],
        },
    ),
    "configs": (
        ApiKey.DESCRIBE_CONFIGS,
        4,
        {
            "resources": [
                {"resource_type": 4, "resource_name": "1", "configuration_keys": [*BROKER_KEYS, f"{n}"]}
                for n in range(RESOURCES)
            ],
            "include_synonyms": True,
            "include_documentation": True,
        },
    ),
}


@pytest.mark.parametrize("kind", LONG)
def test_others_are_answered_while_a_long_request_is_worked_on(connect: Callable[[], Any], kind: str) -> None:
    key, version, values = LONG[kind]
    long = connect()
    other = connect()
    long.call(ApiKey.FIND_COORDINATOR, 4, key_type=0, coordinator_keys=["makes the topic"])

    def responses_to_other() -> int:
        number = long.request(key, version, **values)
        count = answered_meanwhile(long, other)
        response = long.response(key, version, number)
        (items,) = [
            getattr(response, name)
            for name in ("topics", "coordinators", "results")
            if getattr(response, name, None) is not None
        ]
        assert len(items) in (MANY, RESOURCES, 1)
        return count

    # A busy machine may hold up this process for a whole try. A blocking request fails every try.
    assert any(responses_to_other() >= OTHERS for _ in range(5))


def test_more_than_the_limit_ends_the_connection(connect: Callable[[], Any]) -> None:
    wire = connect()
    wire.request(
        ApiKey.METADATA,
        9,
        topics=[{"name": "x"}] * (MAX_REQUEST_ITEMS + 1),
        allow_auto_topic_creation=False,
    )
    assert wire.is_closed()


async def auto_create(nodes: OwnNodes, names: list[str]) -> list[int]:
    """The error code of each name in a Metadata request that may create topics."""
    topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in names]
    request = MetadataRequest(topics=topics, allow_auto_topic_creation=True)
    response = await ask(nodes.plan.nodes[-1].kafka_port, ApiKey.METADATA, 9, request)
    assert [topic.name for topic in response.topics] == names
    return [topic.error_code for topic in response.topics]


@pytest.mark.cluster
async def test_long_names_that_no_topic_may_have_are_refused_by_the_broker(
    start_nodes: Callable[..., Awaitable[OwnNodes]],
) -> None:
    nodes = await start_nodes(1, 2)
    controller, *_ = nodes.plan.nodes
    await nodes.stop(controller)
    names = [f"{number}".ljust(32_000, "x") for number in range(300)]
    assert set(await auto_create(nodes, names)) == {ErrorCode.INVALID_TOPIC_EXCEPTION}


@pytest.mark.cluster
async def test_only_some_of_many_unknown_names_reach_the_controller(tmp_path: Path) -> None:
    """The controller refuses each name that it gets, because one broker cannot hold two replicas."""
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, tmp_path), stack, tmp_path, {"default.replication.factor": "2"})
        await nodes.start(nodes.plan.nodes)
        codes = await auto_create(nodes, [f"t{number}" for number in range(10_000)])
    assert codes[0] == ErrorCode.INVALID_REPLICATION_FACTOR
    assert set(codes[MAX_AUTO_CREATED:]) == {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}


def test_an_error_does_not_repeat_a_long_name(connect: Callable[[], Any]) -> None:
    wire = connect()
    name = "x" * 32_000
    created = wire.call(
        ApiKey.CREATE_TOPICS,
        7,
        topics=[{"name": name, "num_partitions": 1, "replication_factor": 1}],
        timeout_ms=5000,
    )
    described = wire.call(ApiKey.DESCRIBE_CONFIGS, 4, resources=[{"resource_type": 4, "resource_name": name}])
    for result in (created.topics[0], described.results[0]):
        assert result.error_code
        assert len(result.error_message) <= MAX_MESSAGE + 1


def test_more_names_than_are_created_together_are_created(connect: Callable[[], Any]) -> None:
    names = [f"asked-for-{number}" for number in range(250)]
    wire = connect()
    missing = set(names)
    while missing:  # a busy machine takes its time
        response = wire.call(
            ApiKey.METADATA, 9, topics=[{"name": name} for name in missing], allow_auto_topic_creation=True
        )
        codes = {topic.name: topic.error_code for topic in response.topics}
        assert set(codes) == missing
        assert set(codes.values()) <= {ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        missing = {name for name, code in codes.items() if code}
    wire.call(
        ApiKey.DELETE_TOPICS,
        6,
        topics=[{"name": name, "topic_id": None} for name in names],
        timeout_ms=30_000,
    )
