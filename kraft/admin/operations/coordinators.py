"""Asks the coordinators of many groups or transactional ids, with one request for each coordinator.

A broker whose version of a request takes only one id gets a request for each id.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from kraft.admin.operations.errors import OperationError, invalid, refusal
from kraft.admin.operations.requests import ask_all, ask_any, ask_broker, ask_brokers, repeat_until
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import OFFSETS_TOPIC, TRANSACTIONS_TOPIC, fetch_topics
from kraft.client.cluster import Broker
from kraft.client.coordinators import MOVED, CoordinatorType


class _Listing(Protocol):
    error_code: int


MAX_IDS: Final = 2000
"""Ids in one round of requests, which bounds the size of a response."""

RETRIABLE: Final = MOVED | {ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.CONCURRENT_TRANSACTIONS}
"""Errors after which the coordinator is looked up again, and the request is repeated."""
_OPERATIONS: Final = {
    ApiKey.OFFSET_COMMIT: ("READ", "READ"),
    ApiKey.OFFSET_DELETE: ("DELETE", "READ"),
    ApiKey.DELETE_GROUPS: ("DELETE", "READ"),
    ApiKey.LEAVE_GROUP: ("READ", "READ"),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: ("READ", "READ"),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: ("DELETE", "READ"),
    ApiKey.INIT_PRODUCER_ID: ("WRITE", "WRITE"),
}
"""The operations that a change needs on its group or transactional id, and on its topics."""
_OF_SHARE_GROUPS: Final = (
    ApiKey.SHARE_GROUP_DESCRIBE,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
    ApiKey.ALTER_SHARE_GROUP_OFFSETS,
    ApiKey.DELETE_SHARE_GROUP_OFFSETS,
)
_STATE_TOPICS: Final = {
    CoordinatorType.GROUP: OFFSETS_TOPIC,
    CoordinatorType.TRANSACTION: TRANSACTIONS_TOPIC,
}
_MAX_ID_BYTES: Final = 0x7FFF
_BATCHED_LOOKUP: Final = 4
"""The first version of FindCoordinator with several keys (KIP-699, Kafka 3.0)."""
_SINGLES_AT_ONCE: Final = 50
"""Requests for single ids that are in flight on one connection."""


class CoordinatorQuery[R, V](msgspec.Struct, frozen=True):
    """A request about some ids. `split` turns a response into (id, error code, value) for each id.

    Versions before `batched_since` take one id, and their responses do not name the id.
    """

    key: ApiKey
    request: Callable[[list[str]], object]
    response: type[R]
    split: Callable[[R], Iterable[tuple[str, int, V]]]
    since: int = 0
    batched_since: int = 0


class CoordinatorResults[V](msgspec.Struct, frozen=True):
    """A value or a failure for each id."""

    values: dict[str, V]
    failures: dict[str, OperationError]

    def require(self, name: str) -> V:
        """The value of an id; raises its failure."""
        if name in self.failures:
            raise self.failures[name]
        return self.values[name]


class Coordinators:
    """Finds and follows coordinators for one task. `brokers` has the known coordinator of each id.

    `timeout` is the seconds for a request with its retries, by default the target's timeout.
    """

    def __init__(
        self,
        target: Target,
        kind: CoordinatorType,
        brokers: Mapping[str, int] | None = None,
        timeout: float | None = None,
    ) -> None:
        self.brokers = dict(brokers or {})
        self._target = target
        self._kind = kind
        self._timeout = timeout or target.timeout

    async def ask[R, V](self, ids: Sequence[str], query: CoordinatorQuery[R, V]) -> CoordinatorResults[V]:
        """Ask about many ids. A request is repeated while its coordinator moves or loads."""
        results: CoordinatorResults[V] = CoordinatorResults({}, {})
        pending = list(dict.fromkeys(ids))

        async def attempt() -> bool:
            nonlocal pending
            for name in pending:
                if results.failures.pop(name, None):
                    self.brokers.pop(name, None)
            for start in range(0, len(pending), MAX_IDS):
                await self._ask_once(pending[start : start + MAX_IDS], query, results)
            pending = [name for name, error in results.failures.items() if error.code in RETRIABLE]
            return not pending

        await repeat_until(attempt, bool, self._timeout)
        return results

    async def ask_one[R](
        self, name: str, key: ApiKey, request: object, response: type[R], code: Callable[[R], int]
    ) -> R:
        """Ask about one id. Raises OperationError if `code` finds an error in the response."""
        query = CoordinatorQuery(key, lambda _: request, response, lambda got: [(name, code(got), got)])
        return (await self.ask([name], query)).require(name)

    async def _ask_once[R, V](
        self, ids: list[str], query: CoordinatorQuery[R, V], results: CoordinatorResults[V]
    ) -> None:
        if unknown := [name for name in ids if name not in self.brokers]:
            results.failures.update(await self._find(unknown))
        by_broker: dict[int, list[str]] = {}
        for name in ids:
            if name in self.brokers:
                by_broker.setdefault(self.brokers[name], []).append(name)
        requests = {broker: query.request(names) for broker, names in by_broker.items()}
        since = max(query.since, query.batched_since)
        asked = await ask_brokers(
            self._target, query.key, requests, query.response, since=since, timeout=self._timeout
        )
        answers = [
            coordinator for response in asked.responses.values() for coordinator in query.split(response)
        ]
        for broker, error in asked.failures.items():
            if not query.batched_since or error.code is not ErrorCode.UNSUPPORTED_VERSION:
                results.failures.update(dict.fromkeys(by_broker[broker], error))
                continue
            singles = await _each_alone(by_broker[broker], partial(self._ask_alone, broker, query))
            results.failures.update(singles.failures)
            for name, response in singles.values.items():
                answers += ((name, code, value) for _, code, value in query.split(response))
        for name, code, value in answers:
            if code == ErrorCode.UNSUPPORTED_VERSION and query.key in _OF_SHARE_GROUPS:
                reason = "share groups are off until `kraft features upgrade share.version`"
                results.failures[name] = refusal(code, reason, "See `kraft features`.")
            elif code:
                results.failures[name] = refusal(
                    code, "the coordinator refused the request", needs=_needed(query.key, code)
                )
            else:
                results.values[name] = value

    async def _ask_alone[R, V](self, broker: int, query: CoordinatorQuery[R, V], name: str) -> R:
        request = query.request([name])
        return await ask_broker(
            self._target, broker, query.key, request, query.response, since=query.since, timeout=self._timeout
        )

    async def _find(self, ids: list[str]) -> dict[str, OperationError]:
        """Add the coordinators to `brokers`, and return the failures."""
        if any(len(name.encode()) > _MAX_ID_BYTES for name in ids):
            raise invalid(f"an id has at most {_MAX_ID_BYTES:,} bytes", "Check the id.")
        failures: dict[str, OperationError] = {}
        try:
            found = {
                coordinator.key: coordinator for coordinator in await self._look_up(ids, _BATCHED_LOOKUP)
            }
        except OperationError as error:
            if error.code is not ErrorCode.UNSUPPORTED_VERSION:
                raise
            singles = await _each_alone(ids, lambda name: self._look_up([name], 0))
            found = {name: coordinators[0] for name, coordinators in singles.values.items()}
            failures = singles.failures
        for name, coordinator in found.items():
            if coordinator.error_code:
                failures[name] = refusal(
                    coordinator.error_code, "the lookup of the coordinator has failed", needs="DESCRIBE"
                )
            else:
                self.brokers[name] = coordinator.node_id
                self._target.cluster.brokers.setdefault(
                    coordinator.node_id, Broker(coordinator.node_id, coordinator.host, coordinator.port)
                )
        return failures

    async def _look_up(self, ids: list[str], since: int) -> list[FindCoordinatorResponse.Coordinator]:
        request = FindCoordinatorRequest(key_type=self._kind, coordinator_keys=ids)
        response = await ask_any(
            self._target, ApiKey.FIND_COORDINATOR, request, FindCoordinatorResponse, since=since
        )
        return response.coordinators


async def _each_alone[R](ids: Sequence[str], ask: Callable[[str], Awaitable[R]]) -> CoordinatorResults[R]:
    """Ask about each id. After a failed request, the ids that were not asked yet share that failure."""
    results: CoordinatorResults[R] = CoordinatorResults({}, {})

    async def ask_one(name: str) -> None:
        try:
            results.values[name] = await ask(name)
        except OperationError as error:
            results.failures[name] = error

    for start in range(0, len(ids), _SINGLES_AT_ONCE):
        if results.failures:
            results.failures.update(dict.fromkeys(ids[start:], next(iter(results.failures.values()))))
            break
        await asyncio.gather(*map(ask_one, ids[start : start + _SINGLES_AT_ONCE]))
    return results


def _needed(key: ApiKey, code: int) -> str:
    """The operation that a request needs on the resource that has denied the request."""
    on_id, on_topic = _OPERATIONS.get(key, ("DESCRIBE", "DESCRIBE"))
    return on_topic if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED else on_id


async def ask_all_coordinators[L: _Listing](
    target: Target, kind: CoordinatorType, key: ApiKey, request: object, response: type[L]
) -> tuple[dict[int, L], list[str]]:
    """Send a listing request to each broker. Returns the responses by broker, and the gaps in the listing."""
    topics = await fetch_topics(target, [_STATE_TOPICS[kind]])
    asked = await ask_all(target, key, request, response, codes=lambda got: [got.error_code])
    if asked.failures and not asked.responses:
        raise next(iter(asked.failures.values()))
    gaps = list(asked.gaps)
    for broker, got in asked.responses.items():
        if got.error_code:
            gaps.append(refusal(got.error_code, f"broker {broker} refused the listing").reason)
    if any(partition.leader < 0 for topic in topics for partition in topic.partitions):
        gaps.append(f"a coordinator is offline, because a partition of {_STATE_TOPICS[kind]} has no leader")
    return asked.responses, gaps
