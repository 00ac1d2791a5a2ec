"""Sends requests to a broker, to many brokers, or to the controller. Every failure is an OperationError.

Each function takes the class of the response, which types the result. `since` is the oldest version that can
express the request. `codes` lists a response's error codes: a transient code causes a retry.
The last response is returned either way, so the caller still checks the codes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final

import msgspec

from kafkawire.apis import DECLARED_APIS, ApiKey, Effect
from kafkawire.errors import ErrorCode
from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.protocol.cluster.private_call import PrivateCallRequest, PrivateCallResponse
from kraft.admin.operations.errors import (
    UNSUPPORTED,
    FailureKind,
    OperationError,
    invalid,
    refusal,
    translated,
)
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.target import Target
from kraft.client.connections import CONNECTION_FAILURES, Connection, failure_reason
from kraft.client.retries import Backoff, RetryPolicy

type Codes[R] = Callable[[R], Iterable[int]]

TRANSIENT: Final = frozenset(
    {
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
    }
)
"""Transient errors, after which a request may be retried."""

_GRACE: Final = 1.0
"""Seconds to wait beyond the timeout for the broker's own timeout error."""
MAX_STRING_BYTES: Final = 2**15 - 1
_RETRIES: Final = RetryPolicy(first=0.01, brief=0.02, longest=0.25, share=1.0)
_UNKNOWN_OUTCOME: Final = (
    "The change may still take effect. Check the brokers and the quorum with `kraft cluster`."
)


class BrokerResponses[R](msgspec.Struct, frozen=True):
    """The response or the failure of each broker, by id."""

    responses: dict[int, R]
    failures: dict[int, OperationError]

    @property
    def gaps(self) -> tuple[str, ...]:
        """The reasons of the failures."""
        return tuple(dict.fromkeys(error.reason for error in self.failures.values()))


def timeout_ms(target: Target) -> int:
    """The value for a request's `timeout_ms`."""
    return int(target.timeout * 1000)


def check_lengths(texts: Iterable[str]) -> None:
    """Raise OperationError for text that no request can hold. A broker would just close the connection."""
    for text in texts:
        if len(text.encode(errors="replace")) > MAX_STRING_BYTES:
            advice = f"Use at most {MAX_STRING_BYTES:,} bytes."
            raise invalid(f"{shortened(text, 20)} is too long", advice, ErrorCode.INVALID_REQUEST)


async def repeat_until[R](
    attempt: Callable[[], Awaitable[R]], is_final: Callable[[R], bool], timeout: float
) -> R:
    """Retry `attempt` with backoff. Returns the first final result, or the last result at the timeout."""
    now = asyncio.get_running_loop().time
    backoff = Backoff(_RETRIES)
    deadline = now() + timeout
    while not is_final(result := await attempt()):
        wait = backoff.fail(now(), getattr(result, "throttle_time_ms", 0) / 1000)
        if now() + wait >= deadline:
            break
        await asyncio.sleep(wait)
    return result


async def retry_while_unavailable[R](target: Target, attempt: Callable[[], Awaitable[R]]) -> R:
    """Retry `attempt` while the cluster is unavailable, within the timeout. The attempt may act twice."""

    async def outcome() -> R | OperationError:
        try:
            return await attempt()
        except OperationError as error:
            if error.kind is not FailureKind.UNAVAILABLE:
                raise
            return error

    result = await repeat_until(
        outcome, lambda answer: not isinstance(answer, OperationError), target.timeout
    )
    if isinstance(result, OperationError):
        result.next_step = _UNKNOWN_OUTCOME
        raise result
    return result


async def ask_broker[R](
    target: Target,
    broker_id: int,
    key: ApiKey,
    request: object,
    response: type[R],
    *,
    since: int = 0,
    codes: Codes[R] | None = None,
    timeout: float | None = None,
) -> R:
    """Ask one broker. An unreachable broker fails at once."""
    _check_lock(target, key, request)
    seconds = target.timeout + _GRACE if timeout is None else timeout

    async def attempt() -> R:
        connection = await _connect(target, broker_id, key)
        _require(connection, key, since)
        with translated():
            try:
                result = await connection.call(key, request, seconds)
            except CONNECTION_FAILURES as error:
                if connection.was_dropped and _is_read(key):
                    return await attempt()  # on a new connection, which cannot count as dropped
                raise _no_response_error(
                    target, broker_id, error, may_have_acted=not _is_read(key)
                ) from error
        assert isinstance(result, response)
        return result

    return await repeat_until(attempt, lambda result: _is_settled(result, codes), seconds)


async def ask_brokers[R](
    target: Target,
    key: ApiKey,
    requests: Mapping[int, object],
    response: type[R],
    *,
    since: int = 0,
    codes: Codes[R] | None = None,
    timeout: float | None = None,
) -> BrokerResponses[R]:
    """Send each broker its request, concurrently. The default `timeout` is `target.broker_timeout`."""
    seconds = target.broker_timeout if timeout is None else timeout

    async def outcome(broker_id: int) -> R | OperationError:
        try:
            return await ask_broker(
                target,
                broker_id,
                key,
                requests[broker_id],
                response,
                since=since,
                codes=codes,
                timeout=seconds,
            )
        except OperationError as error:
            return error

    ids = sorted(requests)
    outcomes = list(zip(ids, await asyncio.gather(*map(outcome, ids)), strict=True))
    return BrokerResponses(
        {broker_id: result for broker_id, result in outcomes if not isinstance(result, OperationError)},
        {broker_id: result for broker_id, result in outcomes if isinstance(result, OperationError)},
    )


async def ask_all[R](
    target: Target,
    key: ApiKey,
    request: object,
    response: type[R],
    *,
    since: int = 0,
    codes: Codes[R] | None = None,
) -> BrokerResponses[R]:
    """Send the same request to every broker of the latest metadata."""
    requests = dict.fromkeys(target.cluster.brokers, request)
    return await ask_brokers(target, key, requests, response, since=since, codes=codes)


async def ask_any[R](
    target: Target,
    key: ApiKey,
    request: object,
    response: type[R],
    *,
    since: int = 0,
    codes: Codes[R] | None = None,
) -> R:
    """Ask the brokers in turn until a broker responds. Only for requests that change nothing."""

    async def attempt() -> R:
        if since:
            _require((await _reachable(target, key))[1], key, since)
        return await _ask_in_turn(target, key, request, response, None)

    return await repeat_until(attempt, lambda result: _is_settled(result, codes), target.timeout)


async def ask_controller[R](
    target: Target,
    key: ApiKey,
    request: object,
    response: type[R],
    *,
    since: int = 0,
    codes: Codes[R] | None = None,
) -> R:
    """Ask the active controller through a broker. A broker's silence is reported as an unknown outcome."""

    async def attempt() -> R:
        with translated():  # with ZooKeeper, only the broker that the metadata name accepts the request
            await target.cluster.metadata(())
        try:
            broker_id, _ = await _reachable(target, key)
        except OperationError:
            if since:
                raise
            # Behind a forwarded port, only the bootstrap address leads to a broker.
            return await _ask_in_turn(target, key, request, response, target.timeout + _GRACE)
        return await ask_broker(target, broker_id, key, request, response, since=since)

    return await repeat_until(attempt, lambda result: _is_settled(result, codes), target.timeout)


async def wait_until_visible[R](
    target: Target, key: ApiKey, request: object, response: type[R], shows: Callable[[R], bool]
) -> bool:
    """Repeat a read until each responding broker `shows` a change. Returns False after the timeout."""
    behind = dict.fromkeys(target.cluster.brokers, request)

    async def attempt() -> bool:
        nonlocal behind
        asked = await ask_brokers(target, key, behind, response)
        behind = {broker_id: request for broker_id, answer in asked.responses.items() if not shows(answer)}
        return not behind

    return await repeat_until(attempt, bool, target.timeout)


async def api_version(target: Target, key: ApiKey) -> int:
    """The version in which an API's requests are sent; -1 if the cluster does not serve the API."""
    _, connection = await _reachable(target, ApiKey.API_VERSIONS)
    return connection.version(key) if connection.supports(key) else -1


async def _ask_in_turn[R](
    target: Target, key: ApiKey, request: object, response: type[R], timeout: float | None
) -> R:
    _check_lock(target, key, request)
    with translated():
        result = await target.cluster.call_any(key, request, timeout)
    assert isinstance(result, response)
    return result


def _is_settled[R](result: R, codes: Codes[R] | None) -> bool:
    return codes is None or TRANSIENT.isdisjoint(codes(result))


def _is_read(key: ApiKey) -> bool:
    return DECLARED_APIS[key].effect is Effect.READS


def _check_lock(target: Target, key: ApiKey, request: object) -> None:
    """Keep a change from a locked target. `ask_private` knows which private calls are changes."""
    if not (_is_read(key) or key is ApiKey.PRIVATE_CALL or getattr(request, "validate_only", False)):
        target.require_unlocked()


def _require(connection: Connection, key: ApiKey, since: int) -> None:
    if not connection.supports(key) or connection.version(key) < since:
        name = key.name.title().replace("_", "") + (f" in version {since} or newer" if since else "")
        advice = "Use a cluster that does, such as a recent Apache Kafka."
        raise OperationError(
            FailureKind.UNSUPPORTED,
            f"{UNSUPPORTED} {name}",
            advice,
            ErrorCode.UNSUPPORTED_VERSION,
        )


async def _connect(target: Target, broker_id: int, key: ApiKey) -> Connection:
    """Connect to a broker.

    Changes have their own connections, because a broker responds in order and a change may take long.
    So do fetches, which may wait for a quota or for remote storage.
    """
    if key is ApiKey.FETCH:
        purpose = "records"
    elif _is_read(key):
        purpose = "reads"
    else:
        purpose = "changes"
    with translated():
        try:
            if broker_id not in target.cluster.brokers:
                await target.cluster.metadata(())
            return await target.cluster.connection(broker_id, purpose)
        except CONNECTION_FAILURES as error:
            raise _no_response_error(target, broker_id, error, may_have_acted=False) from error


async def _reachable(target: Target, key: ApiKey) -> tuple[int, Connection]:
    """The first broker that accepts a connection, beginning with the controller."""
    failure = OperationError(FailureKind.UNAVAILABLE, "the cluster lists no broker", "See `kraft cluster`.")
    for broker_id in sorted(
        target.cluster.brokers, key=lambda broker: broker != target.cluster.controller_id
    ):
        try:
            return broker_id, await _connect(target, broker_id, key)
        except OperationError as error:
            failure = error
    raise failure


def _no_response_error(
    target: Target, broker_id: int, error: OSError, *, may_have_acted: bool
) -> OperationError:
    broker = target.cluster.brokers.get(broker_id)
    if broker is None:
        reason = f"broker {broker_id} is down or unknown"
        advice = "See `kraft brokers list`."
    else:
        reason = (
            f"broker {broker_id} at {broker.host}:{broker.port} does not respond: {failure_reason(error)}"
        )
        advice = "Check the broker and its advertised.listeners with `kraft doctor`."
    if may_have_acted:
        advice = _UNKNOWN_OUTCOME
    return OperationError(FailureKind.UNAVAILABLE, reason, advice)


async def ask_knowing_brokers[Reply](
    target: Target, brokers: Iterable[int], call: PrivateCall[Nothing, Reply]
) -> BrokerResponses[Reply]:
    """The replies to a private call that needs DESCRIBE. A broker without the call is no failure."""
    request = PrivateCallRequest(call.name, b"{}", timeout_ms(target))
    asked = await ask_brokers(
        target, ApiKey.PRIVATE_CALL, dict.fromkeys(brokers, request), PrivateCallResponse
    )
    replies = {}
    failures = dict(asked.failures)
    for broker, response in asked.responses.items():
        if response.error_code:
            failures[broker] = refusal(response.error_code, f"broker {broker} has refused", needs="DESCRIBE")
        else:
            with translated():
                replies[broker] = call.decode_reply(bytes(response.reply))
    kinds = (FailureKind.UNAVAILABLE, FailureKind.DENIED)
    return BrokerResponses(
        replies, {broker: failure for broker, failure in failures.items() if failure.kind in kinds}
    )
