"""Routes each request frame to its handler in `handlers`, and encodes the response."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Generator, Mapping, Sequence
from functools import partial
from typing import Any, Protocol

import msgspec
from msgspec.structs import astuple

from kafkawire.apis import APIS, SERVED_APIS, Api, ApiKey, Effect
from kafkawire.codec.declarations import Encoded, Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.headers import RequestHeader, parse_request_header
from kafkawire.messages import (
    LONG_REQUEST,
    decode_request,
    decode_request_in_steps,
    encode_response,
    encode_response_in_pieces,
)
from kafkawire.protocol.cluster.api_versions import ApiVersionsResponse
from kafkawire.steps import Steps
from kafkawire.streams_groups import STREAMS_GROUP_HEARTBEAT, refused_streams_heartbeat
from kraft.process.events import Events
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.request_memory import Client
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.network.unsupported_clients import STREAMS_REMEDY, UnsupportedClients
from kraft.server.broker.network.working_memory import RequestKind, Reservation
from kraft.server.stepping.budgets import ITEMS_PER_STEP
from kraft.server.stepping.coroutines import run_in_lane
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.later import Later
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.stepping.scheduler import Lane
from kraft.server.stepping.turns import Turns
from logstore.disk.storage import StorageError

FREED_IN_STEPS_FROM = 128 * 1024
"""Bytes of a request and its response from which their structs are freed in steps."""

_WAIT_FOR_REBALANCES = (ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP)
_EVENTS = Events("listener")


class Request(msgspec.Struct, frozen=True):
    """A request as a handler sees it.

    `body` is a view into the connection's buffer, valid until the handler returns or awaits.
    """

    connection: ClientConnection
    header: RequestHeader
    body: memoryview

    @property
    def version(self) -> int:
        return self.header.api_version

    @property
    def client(self) -> Client:
        return Client(self.connection.session.principal, self.header.client_id or "")


type Eventually[ResponseT: Message] = ResponseT | Awaitable[ResponseT] | Steps[ResponseT]
"""A response, an awaitable of a response, or steps that return a response (see `Turns`).

The awaitable needs no task if it is a `Later`. That is only for a response which grows with its request.
"""
MessageHandler = Callable[[Request, Any], Eventually[Message]]
"""Takes the decoded request of its API. A handler whose work grows with the request returns steps."""

FrameHandler = Callable[[Request], Sequence[ResponsePart] | None]
"""Takes the request as bytes. Returns the response as bytes, or None to respond later or never."""


class AskElsewhereError(Exception):
    """Raised by a handler to close the connection without a log line, so that the client asks elsewhere."""


class Gate(Protocol):
    """Knows the permission of each request. Both methods raise for a request that has declared none."""

    def guard(self, api: Api, handler: MessageHandler) -> MessageHandler: ...

    def admit_frames(self, api: Api) -> None: ...


class Dispatcher:
    """Routes the frames of every connection of one listener."""

    def __init__(
        self,
        frame_handlers: Mapping[ApiKey, FrameHandler],
        message_handlers: Mapping[ApiKey, MessageHandler],
        gate: Gate,
        turns: Turns,
        on_storage_failure: Callable[[BaseException], None],
        advertised: Collection[int] = APIS,
        unsupported_clients: UnsupportedClients | None = None,
    ) -> None:
        missing = set(advertised) - set(frame_handlers) - set(message_handlers)
        assert not missing, f"advertised without a handler: {missing}"
        self._routes: dict[tuple[int, int], FrameHandler] = {}
        """The handler of each API key and version."""
        for key, api in SERVED_APIS.items():
            if key not in frame_handlers and key not in message_handlers:
                continue
            handler = frame_handlers.get(api.key) or partial(self._handle_message, api)
            for version in range(api.min_version, api.max_version + 1):
                self._routes[key, version] = handler
        for key in frame_handlers:
            gate.admit_frames(APIS[key])
        self._message_handlers = {
            key: gate.guard(SERVED_APIS[key], message_handler)
            for key, message_handler in message_handlers.items()
        }
        self._turns = turns
        self._lanes = {key: Lane(WorkClass.RESPONSES, turns.lane.now) for key in message_handlers}
        """For the handlers' coroutines. No API queues behind a storm of another."""
        self._unsupported_clients = unsupported_clients
        self._on_storage_failure = on_storage_failure
        self._tasks = OwnedTasks()
        self.inspect_response: Callable[[Api, Message], Steps[None]] | None = None
        """Gets each response of a message handler. The metrics set it at the first scrape."""

    def dispatch(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None:
        """Handle one frame (see `Dispatch`). A malformed frame closes its connection, as in Kafka.

        Every request of every client passes here, before its handler sees the request.
        """
        try:
            header = parse_request_header(frame)
            handler = self._routes.get(header[:2])  # by API key and version; see also `wrap_handlers`
            if handler is None:
                return self._refuse_version(connection, APIS.get(header.api_key), header)
            return handler(Request(connection, header, frame[header.body :]))
        except Exception as error:  # noqa: BLE001 - the root of every request; `_failed` classifies the error
            self._failed(connection, error)
        return None

    def wrap_handlers(self, wrap: Callable[[Api, int, FrameHandler], FrameHandler]) -> None:
        """Replace the handler of each API and version by `wrap(api, version, handler)`.

        This puts request metrics (`RequestCollector`) and quotas (`ClientQuotas`) in front of the handlers.
        """
        for (key, version), handler in self._routes.items():
            self._routes[key, version] = wrap(SERVED_APIS[key], version, handler)

    def _failed(self, connection: ClientConnection, error: BaseException) -> None:
        """Close the connection of a failed request.

        Only a disk failure stops the node: a client that can provoke a bug must not be able to stop the
        broker.
        """
        if isinstance(error, StorageError):
            self._on_storage_failure(error)
            connection.close()
        else:
            close_after(connection, error)

    def _refuse_version(
        self, connection: ClientConnection, api: Api | None, header: RequestHeader
    ) -> Sequence[ResponsePart] | None:
        if api is not None and api.key is ApiKey.API_VERSIONS:
            return [unsupported_api_versions(header.correlation_id)]
        if self._unsupported_clients is not None:
            self._unsupported_clients.note(connection.session.address[0], header)
            if header[:2] == (STREAMS_GROUP_HEARTBEAT, 0):
                return [refused_streams_heartbeat(header.correlation_id, STREAMS_REMEDY)]
        name = f"API key {header.api_key}" if api is None else api.name
        connection.refuse(
            KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"{name} version {header.api_version} is not supported")
        )
        return None

    def _handle_message(self, api: Api, request: Request) -> Sequence[ResponsePart] | None:
        connection = request.connection
        size = len(request.body)
        memory = connection.shared.working
        kind = memory.kind_of(api.key, size) if size >= LONG_REQUEST or api.effect is Effect.READS else None
        if kind is not None and (size >= LONG_REQUEST or not memory.may_start(kind)):
            self._start_later(api, request, kind)
            return None
        message = decode_request(api.key, request.header.api_version, request.body)
        result = self._message_handlers[api.key](request, message)
        if isinstance(result, Later) and kind is None:
            result.then(partial(self._respond_by_callback, api, request, connection.defer(hold=True)))
            return None
        if isinstance(result, Generator):
            result = self._turns.begin(result, connection)
        if not isinstance(result, Message):
            reservation = None if kind is None else memory.reserve_started(kind)
            self._tasks.start(self._respond(api, request, result, connection.defer(hold=True), reservation))
            return None
        response = self._encode(api, request.header, result)
        if kind is not None:
            kind.note_response(len(response))
        return [response]

    def _encode(self, api: Api, header: RequestHeader, response: Message) -> bytes:
        if self.inspect_response is not None:
            for _ in self.inspect_response(api, response):
                pass
        return encode_response(api.key, header.api_version, header.correlation_id, response)

    def _respond_by_callback(
        self, api: Api, request: Request, slot: ResponseSlot, outcome: Message | KafkaError
    ) -> None:
        if isinstance(outcome, KafkaError):
            self._failed(request.connection, outcome)
            return
        try:
            request.connection.respond(slot, [self._encode(api, request.header, outcome)])
        except Exception as error:  # noqa: BLE001 - as in `dispatch`
            self._failed(request.connection, error)

    def _start_later(self, api: Api, request: Request, kind: RequestKind) -> None:
        """Keep a request's bytes, to decode them once the request has working memory."""
        connection = request.connection
        if len(request.body) >= LONG_REQUEST:
            connection.keep_frame()
        else:
            request = Request(connection, request.header, memoryview(bytes(request.body)))
        slot = connection.defer(hold=True)
        reservation = connection.shared.working.reserve(kind, slot, request.client)
        self._tasks.start(self._respond(api, request, None, slot, reservation))

    async def _decode_and_handle(self, api: Api, request: Request, reservation: Reservation) -> list[Message]:
        """Decode a request in steps, and call its handler. Returns the request and the response."""
        await reservation.granted
        steps = decode_request_in_steps(api.key, request.version, request.body)
        message = await self._turns.finish(steps, request.connection)
        if api.key not in _WAIT_FOR_REBALANCES:
            return [message, await self._call_handler(api, request, message)]
        reservation.release(0)  # the other members' requests may be waiting for this memory
        with request.connection.shared.rebalances.reserved(len(request.body)):
            request.body.release()
            request.connection.release_frame()
            return [message, await self._call_handler(api, request, message)]

    async def _call_handler(self, api: Api, request: Request, message: Message) -> Message:
        result = self._message_handlers[api.key](request, message)
        if isinstance(result, Generator):
            return await self._turns.finish(result, request.connection)
        return result if isinstance(result, Message) else await result

    async def _respond(
        self,
        api: Api,
        request: Request,
        response: Awaitable[Message] | None,
        slot: ResponseSlot,
        reservation: Reservation | None,
    ) -> None:
        """Send `response` when it is ready. None stands for a request that is not decoded yet."""
        header = request.header
        size = len(request.body)
        lane = self._lanes[api.key]
        response_size: int | None = None
        try:
            if response is None:
                assert reservation is not None
                messages = await run_in_lane(lane, self._decode_and_handle(api, request, reservation))
            else:
                messages = [await run_in_lane(lane, response)]
            response = None  # a future keeps its result alive
            steps = encode_response_in_pieces(
                api.key, header.api_version, header.correlation_id, messages[-1]
            )
            if self.inspect_response is not None:
                steps = _one_after_another(self.inspect_response(api, messages[-1]), steps)
            pieces = await self._turns.finish(steps, request.connection)
            response_size = sum(map(len, pieces))
            if size + response_size >= FREED_IN_STEPS_FROM:
                await self._turns.finish(_free_in_steps(messages))
            slot.send(pieces)
        except Exception as error:  # noqa: BLE001 - as in `dispatch`
            self._failed(request.connection, error)
        finally:
            if reservation is not None:
                reservation.release(response_size)

    async def close(self) -> None:
        """Cancel all requests in progress."""
        await asyncio.sleep(0)  # a task that is cancelled before its first step drops its handler's coroutine
        self._turns.close()
        await self._tasks.close()


def admit_long(request: Request, start: Callable[[Request, ResponseSlot, Reservation], object]) -> None:
    """Keep the long request of a frame handler, and `start` it once it has working memory.

    The memory is released with the response. A request that waits for other clients must release it earlier.
    """
    connection = request.connection
    memory = request.connection.shared.working
    connection.keep_frame()
    slot = connection.defer(hold=True)
    reservation = memory.reserve(
        memory.kind_of(request.header.api_key, len(request.body)), slot, request.client
    )
    slot.when_over(partial(reservation.release, 0))  # these responses grow only with their requests

    def begin(_: None) -> None:
        start(request, slot, reservation)

    _conclude(connection, lambda: None if reservation.granted.done() else reservation.granted, begin)


def continue_in_turns[T](
    turns: Turns, connection: ClientConnection, steps: Steps[T], then: Callable[[T], object]
) -> None:
    """Take the steps of a frame handler, and pass their result to `then` unless the client has left.

    A failure closes the connection.
    """
    _conclude(connection, lambda: turns.begin(steps, connection), then)


def _conclude[T](
    connection: ClientConnection, outcome: Callable[[], T | asyncio.Future[T]], then: Callable[[T], object]
) -> None:
    try:
        result = outcome()
        if isinstance(result, asyncio.Future):
            result.add_done_callback(
                lambda done: None if done.cancelled() else _conclude(connection, done.result, then)
            )
        elif not connection.closed:
            then(result)
    except Exception as error:  # noqa: BLE001 - the root of a deferred request
        close_after(connection, error)


def close_after(connection: ClientConnection, error: BaseException) -> None:
    """Log a malformed or failed request, and close its connection."""
    if isinstance(error, AskElsewhereError):
        connection.close()
    elif isinstance(error, KafkaError):
        connection.refuse(error.with_traceback(None))  # the traceback would keep the request's buffer
    else:
        _EVENTS.error("request.failed", failure=error)
        connection.close()


def _one_after_another[T](first: Steps[None], second: Steps[T]) -> Steps[T]:
    yield from first
    return (yield from second)


def _free_in_steps(structs: list[Message]) -> Steps[None]:
    """Empty a list of structs. Nested structs join the list first, so that each step frees only a few."""
    while structs:
        chunk = structs[-ITEMS_PER_STEP:]
        del structs[-ITEMS_PER_STEP:]
        for struct in chunk:
            if isinstance(struct, Encoded):
                continue
            for field in astuple(struct):
                if type(field) is list and field and isinstance(field[0], Message):
                    structs += field
        yield


def unsupported_api_versions(correlation_id: int) -> bytes:
    """The response that every client can read: version 0, error 35, and the range of ApiVersions."""
    api = APIS[ApiKey.API_VERSIONS]
    response = ApiVersionsResponse
    return encode_response(
        ApiKey.API_VERSIONS,
        0,
        correlation_id,
        response(
            error_code=ErrorCode.UNSUPPORTED_VERSION,
            api_keys=[
                response.ApiVersion(
                    api_key=api.key, min_version=api.advertised_min, max_version=api.max_version
                )
            ],
        ),
    )
