"""The routes. The server, the OpenAPI description and the page all read this table."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple
from urllib.parse import unquote

from aiohttp import web

from kraft.server.http_api.call import JSON, RestCall
from kraft.server.http_api.clusters import ClustersV3, ClusterV3, describe_clusters
from kraft.server.http_api.errors import RestError, RestFailure
from kraft.server.http_api.producing.schemas import SchemaWriters
from kraft.server.http_api.producing.v2 import KINDS, RESPONSE_TYPE, ProducedV2, ProduceV2, produce_v2
from kraft.server.http_api.producing.v3 import ProducedV3, RecordV3, produce_v3
from kraft.server.http_api.queues.receipts import TaskVerb
from kraft.server.http_api.queues.service import FinishedTasks, FinishTasks, HttpQueues, TakenTasks, TakeTasks
from kraft.server.http_api.reading import ReadQuery, ReadRecords, read

NO_CONSUMERS: Final = (
    "Consumer instances are left out, because an instance lives in one process and is lost behind a load "
    "balancer. Read /topics/TOPIC/partitions/N/records, or take tasks from /queues/QUEUE/take."
)
_LONGEST_NAME: Final = 249


class RestServices(NamedTuple):
    """The parts that outlive a request."""

    writers: SchemaWriters
    queues: HttpQueues
    stopping: asyncio.Event


class RestRoute(NamedTuple):
    """`takes` is the query of a GET, or the body of a POST. A route that `polls` ends with its caller."""

    name: str
    method: str
    path: str
    summary: str
    description: str
    serve: Callable[[RestServices, RestCall], Awaitable[web.StreamResponse]]
    takes: type | None
    gives: tuple[type, ...]
    body_types: tuple[str, ...] = (JSON,)
    response_type: str = JSON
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
    RESPONSE_TYPE,
)
_CLUSTERS: Final = RestRoute(
    "list_clusters",
    "GET",
    "/v3/clusters",
    "Get the cluster's id",
    "Needs no permission.",
    lambda _, call: describe_clusters(call),
    None,
    (ClustersV3,),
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
    _CLUSTERS,
    _CLUSTERS._replace(
        name="get_cluster",
        path="/v3/clusters/{cluster_id}",
        summary="Check the cluster's id",
        gives=(ClusterV3,),
    ),
    RestRoute(
        "read",
        "GET",
        "/topics/{topic}/partitions/{partition}/records",
        "Read from an offset",
        "The broker keeps no position: go on at next_offset. Needs READ on the topic.",
        lambda _, call: read(call),
        ReadQuery,
        (ReadRecords,),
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
)


def _pattern(path: str) -> re.Pattern[str]:
    named = re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", path)
    return re.compile(named.replace("<partition>[^/]+", "<partition>-?[0-9]{1,10}") + "/?")


_PATTERNS: Final = [(_pattern(each.path), each) for each in ROUTES]


def find_route(method: str, raw_path: str) -> tuple[RestRoute, dict[str, str]]:
    """The route, and the parameters in its path. Raises RestError."""
    for pattern, route in _PATTERNS:
        if found := pattern.fullmatch(raw_path):
            if method != route.method:
                raise RestError(405, f"{route.path} takes {route.method}.", {"Allow": route.method})
            names = {
                name: unquote(text, errors="surrogateescape") for name, text in found.groupdict().items()
            }
            if not all(len(each) <= _LONGEST_NAME and each.isprintable() for each in names.values()):
                raise RestError(400, f"A name has at most {_LONGEST_NAME} printable characters, in UTF-8.")
            return route, names
    if raw_path.startswith("/consumers"):
        raise RestError(501, NO_CONSUMERS)
    raise RestError(404, "No such route. /http lists the routes.")
