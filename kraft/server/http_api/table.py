"""The routes. The server, the OpenAPI description and the page all read this table."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

from aiohttp import web

from kraft.server.http_api.call import JSON, RestCall
from kraft.server.http_api.consumers import bodies
from kraft.server.http_api.consumers.service import HttpConsumers
from kraft.server.http_api.describing import v2, v3
from kraft.server.http_api.errors import RestError, RestFailure
from kraft.server.http_api.producing.schemas import SchemaWriters
from kraft.server.http_api.producing.v2 import KINDS, RESPONSE_TYPE, ProducedV2, ProduceV2, produce_v2
from kraft.server.http_api.producing.v3 import ProducedV3, RecordV3, produce_v3
from kraft.server.http_api.queues.receipts import TaskVerb
from kraft.server.http_api.queues.service import FinishedTasks, FinishTasks, HttpQueues, TakenTasks, TakeTasks
from kraft.server.http_api.reading import ReadQuery, ReadRecords, read

NUMBERS_IN_PATHS: Final = ("partition", "broker")
_LONGEST_NAME: Final = 249


class RestServices(NamedTuple):
    """The parts that outlive a request."""

    writers: SchemaWriters
    queues: HttpQueues
    consumers: HttpConsumers
    stopping: asyncio.Event


class RestRoute(NamedTuple):
    """`takes` is the body if the route has `body_types`, and else the query.

    A route that `gives` nothing has the status 204. A route that `polls` ends with its caller.
    """

    name: str
    method: str
    path: str
    summary: str
    description: str
    serve: Callable[[RestServices, RestCall], Awaitable[web.StreamResponse]]
    takes: type | None
    gives: tuple[Any, ...]
    body_types: tuple[str, ...] = (JSON,)
    response_types: tuple[str, ...] = (JSON,)
    polls: bool = False


def _finishing(verb: TaskVerb, description: str) -> RestRoute:
    name = verb.name.lower()
    return RestRoute(
        name,
        "POST",
        f"/queues/{{queue}}/{name}",
        f"{name.title()} tasks",
        description,
        lambda services, call: services.queues.finish(verb, call),
        FinishTasks,
        (FinishedTasks,),
    )


_PRODUCE: Final = RestRoute(
    "produce",
    "POST",
    "/topics/{topic}",
    "Produce records",
    "Version 2 of the REST Proxy. The content type names the format. Needs WRITE on the topic. "
    "Check each record's error_code, also with status 200.",
    lambda services, call: produce_v2(services.writers, call),
    ProduceV2,
    (ProducedV2,),
    tuple(KINDS),
    (RESPONSE_TYPE,),
)
_V3: Final = "/v3/clusters/{cluster_id}"
_V2_PARTITION: Final = "/topics/{topic}/partitions/{partition}"
_V3_TOPIC: Final = f"{_V3}/topics/{{topic}}"
_V3_PARTITION: Final = _V3 + _V2_PARTITION
_ANYBODY: Final = "Needs no permission."
_VISIBLE: Final = "Lists the topics on which the caller has DESCRIBE, without internal topics."
_DESCRIBE: Final = "Needs DESCRIBE on the topic."
_CONFIGS: Final = "Needs DESCRIBE and DESCRIBE_CONFIGS on the topic."


def _describing(
    name: str,
    path: str,
    needs: str,
    serve: Callable[[RestCall], Awaitable[web.StreamResponse]],
    gives: object,
) -> RestRoute:
    is_v3 = path.startswith("/v3/")
    summary = f"{name.replace('_', ' ').capitalize().removesuffix(' v2')}, version {3 if is_v3 else 2}"
    route = RestRoute(name, "GET", path, summary, needs, lambda _, call: serve(call), None, (gives,))
    return route if is_v3 else route._replace(response_types=(RESPONSE_TYPE,))


_DESCRIBING: Final = (
    _describing("list_topics_v2", "/topics", _VISIBLE, v2.list_topics, list[str]),
    _describing("get_topic_v2", "/topics/{topic}", _CONFIGS, v2.get_topic, v2.TopicV2),
    _describing(
        "list_partitions_v2",
        "/topics/{topic}/partitions",
        _DESCRIBE,
        v2.list_partitions,
        list[v2.PartitionV2],
    ),
    _describing("get_partition_v2", _V2_PARTITION, _DESCRIBE, v2.get_partition, v2.PartitionV2),
    _describing("get_offsets_v2", f"{_V2_PARTITION}/offsets", _DESCRIBE, v2.get_offsets, v2.OffsetsV2),
    _describing("list_brokers_v2", "/brokers", _ANYBODY, v2.list_brokers, v2.BrokersV2),
    _describing("list_clusters", "/v3/clusters", _ANYBODY, v3.describe_clusters, v3.ClustersV3),
    _describing("get_cluster", _V3, _ANYBODY, v3.describe_clusters, v3.ClusterV3),
    _describing("list_brokers", f"{_V3}/brokers", _ANYBODY, v3.describe_brokers, v3.BrokersV3),
    _describing("get_broker", f"{_V3}/brokers/{{broker}}", _ANYBODY, v3.describe_brokers, v3.BrokerV3),
    _describing("list_topics", f"{_V3}/topics", _VISIBLE, v3.describe_topics, v3.TopicsV3),
    _describing("get_topic", _V3_TOPIC, _DESCRIBE, v3.describe_topics, v3.TopicV3),
    _describing(
        "list_topic_configs", f"{_V3_TOPIC}/configs", _CONFIGS, v3.describe_topic_configs, v3.TopicConfigsV3
    ),
    _describing(
        "list_partitions", f"{_V3_TOPIC}/partitions", _DESCRIBE, v3.describe_partitions, v3.PartitionsV3
    ),
    _describing("get_partition", _V3_PARTITION, _DESCRIBE, v3.describe_partitions, v3.PartitionV3),
    _describing("list_replicas", f"{_V3_PARTITION}/replicas", _DESCRIBE, v3.describe_replicas, v3.ReplicasV3),
    _describing(
        "get_replica", f"{_V3_PARTITION}/replicas/{{broker}}", _DESCRIBE, v3.describe_replicas, v3.ReplicaV3
    ),
)


def _consuming(
    line: str,
    serve: Callable[[HttpConsumers, RestCall], Awaitable[web.StreamResponse]],
    summary: str,
    description: str,
    takes: type | None = None,
    gives: object = None,
) -> RestRoute:
    """`line` has the method, and the path below an instance."""
    method, _, below = line.partition(" ")
    return RestRoute(
        f"consumer_{serve.__name__}",
        method,
        f"/consumers/{{group}}/instances/{{instance}}{below}",
        summary,
        description,
        lambda services, call: serve(services.consumers, call),
        takes,
        () if gives is None else (gives,),
        (RESPONSE_TYPE,),
        (RESPONSE_TYPE,),
    )


_ASSIGNED: Final = "The partitions must be assigned to the instance."
_CONSUMING: Final = (
    _consuming(
        "POST",
        HttpConsumers.create,
        "Create a consumer instance",
        "The instance lives on this broker, and only its creator can use it. All its routes need READ on "
        "the group.",
        bodies.NewInstance,
        bodies.CreatedInstance,
    )._replace(path="/consumers/{group}"),
    _consuming(
        "DELETE",
        HttpConsumers.delete,
        "Delete a consumer instance",
        "The instance leaves its group. With auto commit, it first tries to commit the delivered records.",
    ),
    _consuming(
        "POST /subscription",
        HttpConsumers.subscribe,
        "Subscribe",
        "The instance joins its group at the next read.",
        bodies.NewSubscription,
    ),
    _consuming(
        "GET /subscription",
        HttpConsumers.get_subscription,
        "Get the subscription",
        "A pattern is matched again during reads.",
        gives=bodies.SubscribedTopics,
    ),
    _consuming("DELETE /subscription", HttpConsumers.unsubscribe, "Unsubscribe", "Also ends an assignment."),
    _consuming(
        "POST /assignments",
        HttpConsumers.assign,
        "Assign partitions",
        "The instance reads these partitions without joining its group.",
        bodies.NamedPartitions,
    ),
    _consuming(
        "GET /assignments",
        HttpConsumers.get_assignment,
        "Get the assignment",
        "A subscription gets its partitions during reads.",
        gives=bodies.NamedPartitions,
    ),
    _consuming(
        "GET /records",
        HttpConsumers.read,
        "Read as a consumer instance",
        "Needs READ on the topics. Accept must not name only other formats than the instance's.",
        bodies.RecordsQuery,
        list[bodies.ConsumedRecord],
    )._replace(body_types=(), response_types=tuple(KINDS), polls=True),
    _consuming(
        "POST /offsets",
        HttpConsumers.commit,
        "Commit offsets",
        "The group continues after each given offset. The response is an empty list.",
        bodies.OffsetsToCommit,
        list[bodies.PartitionOffset],
    ),
    _consuming(
        "GET /offsets",
        HttpConsumers.get_offsets,
        "Get committed offsets",
        "This GET has a body.",
        bodies.NamedPartitions,
        bodies.CommittedOffsets,
    ),
    _consuming("POST /positions", HttpConsumers.seek, "Seek", _ASSIGNED, bodies.NewPositions),
    _consuming(
        "POST /positions/beginning",
        HttpConsumers.seek_to_beginning,
        "Seek to the beginning",
        _ASSIGNED,
        bodies.NamedPartitions,
    ),
    _consuming(
        "POST /positions/end", HttpConsumers.seek_to_end, "Seek to the end", _ASSIGNED, bodies.NamedPartitions
    ),
)
ROUTES: Final = (
    _PRODUCE,
    _PRODUCE._replace(
        name="produce_to_partition",
        path="/topics/{topic}/partitions/{partition}",
        summary="Produce to one partition",
    ),
    RestRoute(
        "produce_stream",
        "POST",
        "/v3/clusters/{cluster_id}/topics/{topic}/records",
        "Produce with headers, or as a stream",
        "Version 3 of the REST Proxy. The body has one record, or many in a row. The response has one line "
        "for each record. Needs WRITE on the topic. Check each line's error_code, also with status 200.",
        lambda services, call: produce_v3(services.writers, call, services.stopping),
        RecordV3,
        (ProducedV3, RestFailure),
    ),
    RestRoute(
        "read",
        "GET",
        "/topics/{topic}/partitions/{partition}/records",
        "Read from an offset",
        "The broker keeps no position: continue at next_offset. Needs READ on the topic.",
        lambda _, call: read(call),
        ReadQuery,
        (ReadRecords,),
        body_types=(),
        polls=True,
    ),
    RestRoute(
        "take",
        "POST",
        "/queues/{queue}/take",
        "Take tasks",
        "A queue is a share group. All its routes need READ on the group and on the topic.",
        lambda services, call: services.queues.take(call),
        TakeTasks,
        (TakenTasks,),
        polls=True,
    ),
    _finishing(TaskVerb.ACCEPT, "The tasks are finished."),
    _finishing(TaskVerb.RELEASE, "The tasks are delivered again, up to the group's delivery limit."),
    _finishing(
        TaskVerb.REJECT, "The tasks are finished, after their dead letters if the group has a topic for them."
    ),
    _finishing(TaskVerb.RENEW, "The lock time of the tasks starts again."),
    *_CONSUMING,
    *_DESCRIBING,
)


def _pattern(path: str) -> re.Pattern[str]:
    def group(parameter: re.Match[str]) -> str:
        return f"(?P<{parameter[1]}>{'-?[0-9]{1,10}' if parameter[1] in NUMBERS_IN_PATHS else '[^/]+'})"

    return re.compile(re.sub(r"\{(\w+)\}", group, path) + "/?")


_PATTERNS: Final = [(_pattern(route.path), route) for route in ROUTES]


def find_route(method: str, raw_path: str) -> tuple[RestRoute, dict[str, str]]:
    """The route, and the parameters in its path. Raises RestError."""
    matches = {
        route.method: (route, found) for pattern, route in _PATTERNS if (found := pattern.fullmatch(raw_path))
    }
    if method in matches:
        route, found = matches[method]
        names = {name: unquote(text, errors="surrogateescape") for name, text in found.groupdict().items()}
        if not all(len(value) <= _LONGEST_NAME and value.isprintable() for value in names.values()):
            raise RestError(400, f"A name may have at most {_LONGEST_NAME} printable characters, in UTF-8.")
        return route, names
    if matches:
        raise RestError(405, f"This route takes {' or '.join(matches)}.", {"Allow": ", ".join(matches)})
    raise RestError(404, "No such route. /http lists the routes.")
