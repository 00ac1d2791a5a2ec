"""Finds the coordinator of a group or transactional id, and follows the coordinator when it moves."""

import asyncio
from collections.abc import Callable
from enum import IntEnum
from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kraft.client.cluster import Backoff, Broker, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, Connection, DisconnectedError, watched
from kraft.client.errors import OutcomeUnknownError

MOVED = frozenset({ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE})
"""Errors after which the coordinator is looked up again."""

_NOTHING_DONE = frozenset({ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.CONCURRENT_TRANSACTIONS})
"""Retriable errors which guarantee that the coordinator has written nothing."""

Check = Callable[[Any], ErrorCode]
"""Extracts the error code from a response."""


class CoordinatorType(IntEnum):
    """The key type of FindCoordinator."""

    GROUP = 0
    TRANSACTION = 1


_DENIALS = {
    CoordinatorType.GROUP: (ErrorCode.GROUP_AUTHORIZATION_FAILED, "group"),
    CoordinatorType.TRANSACTION: (ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "transactional id"),
}


class Coordinator:
    """Sends requests to the coordinator of one key, on a dedicated connection."""

    def __init__(self, cluster: ClusterClient, kind: CoordinatorType, key: str) -> None:
        self._cluster = cluster
        self._kind = kind
        self._key = key
        self._node_id: int | None = None
        self._purpose = cluster.new_purpose(kind.name.lower())

    def forget(self) -> None:
        """Forget a coordinator that has moved or is unreachable.

        The connection is closed, because a late response would block later requests.
        """
        connection = self.connected()
        self._node_id = None
        if connection is not None:
            connection.close()

    def close(self) -> None:
        """Close the connections to the coordinator."""
        self._cluster.close_purpose(self._purpose)

    def connected(self) -> Connection | None:
        """The open connection to the coordinator, or None."""
        return None if self._node_id is None else self._cluster.connected(self._node_id, self._purpose)

    async def _connect_until(self, deadline: float) -> Connection:
        async with asyncio.timeout_at(deadline):
            return await self.connection()

    async def connection(self) -> Connection:
        """Find the coordinator and connect.

        Retries forever, so the caller needs a timeout. Fatal errors raise KafkaError.
        """
        backoff = Backoff(self._cluster.options.retry)
        while True:
            connection = self.connected()
            if connection is not None:
                return connection
            cause: int | OSError = ErrorCode.COORDINATOR_NOT_AVAILABLE
            try:
                if self._node_id is None:
                    self._node_id = await self._find()
                if self._node_id is not None:
                    return await self._cluster.connection(self._node_id, self._purpose)
            except CONNECTION_FAILURES as failure:
                self._node_id = None
                cause = failure
            self._cluster.events.retry(ApiKey.FIND_COORDINATOR, self._subject, cause, backoff)
            await backoff.pause()

    @property
    def _subject(self) -> str:
        return f"{_DENIALS[self._kind][1]} {self._key}"

    async def _find(self) -> int | None:
        request = FindCoordinatorRequest(key_type=int(self._kind), coordinator_keys=[self._key])
        response = await self._cluster.call_any(ApiKey.FIND_COORDINATOR, request)
        (found,) = response.coordinators
        code = ErrorCode.of(found.error_code)
        if code is ErrorCode.NONE:
            # The broker may have started or moved after the last metadata refresh.
            known = self._cluster.brokers.get(found.node_id)
            rack = None if known is None else known.rack
            self._cluster.brokers[found.node_id] = Broker(found.node_id, found.host, found.port, rack)
            return int(found.node_id)
        if code.retriable:
            return None
        raise KafkaError(code, self._denial(code) or found.error_message or self._key)

    def _denial(self, code: ErrorCode) -> str | None:
        """The text for a denial of this key. Brokers do not name the key, which the SDK may have made up."""
        denial, noun = _DENIALS[self._kind]
        return f"the cluster refuses {noun} {self._key!r}" if code is denial else None

    async def answer(
        self, connection: Connection, key: ApiKey, request: Any, patience: float, newest: int | None = None
    ) -> Any:
        """Send one request on `connection` and return the response.

        Raises one of CONNECTION_FAILURES after `patience` seconds, or as soon as the coordinator has moved.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + patience
        asked = self._node_id
        pause = self._cluster.options.stall_check

        async def check_stall() -> BaseException | None:
            if loop.time() >= deadline:
                return TimeoutError()
            try:
                found = await self._find()
            except (KafkaError, *CONNECTION_FAILURES):
                return None
            return None if found in (None, asked) else DisconnectedError("the coordinator has changed")

        return await watched(connection.send(key, request, newest), min(pause, patience), check_stall)

    async def ask(
        self,
        key: ApiKey,
        request: Any,
        check: Check,
        timeout: float,
        *,
        newest: int | None = None,
        reply_timeout: float | None = None,
    ) -> Any:
        """Retry an idempotent request for `timeout` seconds, until `check` finds no error in the response.

        Each attempt may take `reply_timeout` seconds, by default the cluster's `request_timeout`. A fatal
        error or the timeout raises KafkaError. If an earlier attempt may have been executed, the error is an
        OutcomeUnknownError.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        most = self._cluster.options.request_timeout if reply_timeout is None else reply_timeout
        backoff = Backoff(self._cluster.options.retry)
        unknown = False
        code = ErrorCode.COORDINATOR_NOT_AVAILABLE
        while loop.time() < deadline:
            try:
                connection = self.connected() or await self._connect_until(deadline)
            except TimeoutError:
                break
            try:
                attempt_timeout = max(0.0, min(deadline - loop.time(), most))
                response = await self.answer(connection, key, request, attempt_timeout, newest)
            except CONNECTION_FAILURES:
                unknown = True
                code = ErrorCode.NETWORK_EXCEPTION
                self.forget()
            else:
                code = check(response)
                if code is ErrorCode.NONE:
                    return response
                if not code.retriable:
                    # An unknown error does not prove that the transaction is still open.
                    unknown |= key is ApiKey.END_TXN and code is ErrorCode.UNKNOWN_SERVER_ERROR
                    raise (OutcomeUnknownError if unknown else KafkaError)(
                        code, self._denial(code) or key.name
                    )
                unknown = unknown or code not in _NOTHING_DONE
                if code in MOVED:
                    self.forget()
            self._cluster.events.retry(key, self._subject, code, backoff)
            await backoff.pause(until=deadline, policy=self._cluster.options.retry_for(code))
        message = f"{key.name}: no success within {timeout} s ({code.name})"
        if unknown:
            raise OutcomeUnknownError(ErrorCode.REQUEST_TIMED_OUT, message)
        raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message)


def top_error(response: Any) -> ErrorCode:
    """The top-level error code of a response."""
    return ErrorCode.of(response.error_code)
