"""Sends single requests to Apache Kafka or to nodes, and retries them while the cluster settles."""

from collections.abc import Collection, Iterator
from typing import Any

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from tests.waiting import FAILED_REQUESTS, PATIENCE, until

OPTIONS = ClusterOptions(connect_timeout=20, metadata_timeout=20)


def error_codes(part: object) -> Iterator[ErrorCode]:
    """The errors at any depth of a response."""
    if isinstance(part, list):
        for each in part:
            yield from error_codes(each)
    elif isinstance(part, msgspec.Struct):
        if code := getattr(part, "error_code", 0):
            yield ErrorCode.of(code)
        yield from error_codes(list(msgspec.structs.astuple(part)))


async def ask(
    cluster: ClusterClient,
    key: ApiKey,
    request: object,
    *,
    node: int | None = None,
    accepted: Collection[ErrorCode] = (),
) -> Any:
    """Repeat a request until it has only `accepted` errors. It goes to `node`, or else to the controller."""

    async def attempt() -> Any:
        controller = (await cluster.metadata(())).controller_id if node is None else node
        return await cluster.call_any(key, request, PATIENCE / 4, first=controller)

    return await until(attempt, lambda seen: set(error_codes(seen)) <= set(accepted), despite=FAILED_REQUESTS)


async def ask_coordinator(
    cluster: ClusterClient,
    kind: CoordinatorType,
    name: str,
    key: ApiKey,
    request: object,
    accepted: Collection[ErrorCode] = (),
) -> Any:
    """As `ask`, for the coordinator of a group or a transactional id."""

    async def attempt() -> Any:
        coordinator = Coordinator(cluster, kind, name)
        try:
            return await (await coordinator.connection()).call(key, request, PATIENCE / 4)
        finally:
            coordinator.close()

    return await until(attempt, lambda seen: set(error_codes(seen)) <= set(accepted), despite=FAILED_REQUESTS)
