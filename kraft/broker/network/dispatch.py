"""Routes each request frame to its handler in `handlers`, and encodes the response."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias, TypeVar

from kafkawire.apis import APIS, Api, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.headers import RequestHeader, parse_request_header
from kafkawire.messages import (
    LONG_REQUEST,
    decode_request,
    decode_request_in_steps,
    encode_response,
    encode_response_in_steps,
)
from kafkawire.protocol.cluster.api_versions import ApiVersionsResponse
from kraft.broker.network.connection import ClientConnection, ResponseSlot
from kraft.broker.network.outgoing import ResponsePart
from kraft.broker.network.turns import Steps, Turns
from kraft.events import Events
from logstore.disk.storage import StorageError

_EVENTS = Events("listener")


class Request(NamedTuple):
    """A request as a handler sees it.

    `body` is a view into the connection's buffer, valid until the handler returns or awaits.
    """

    connection: ClientConnection
    header: RequestHeader
    body: memoryview

    @property
    def version(self) -> int:
        return self.header.api_version


ResponseT = TypeVar("ResponseT", bound=Message)
Eventually: TypeAlias = ResponseT | Awaitable[ResponseT] | Steps[ResponseT]
"""A response, an awaitable of a response, or steps that return a response (see `Turns`)."""
MessageHandler = Callable[[Request, Any], Eventually[Message]]
"""Takes the decoded request of its API. A handler whose work grows with the request returns steps."""

FrameHandler = Callable[[Request], Sequence[ResponsePart] | None]
"""Takes the request as bytes. Returns the response as bytes, or None to respond later or never."""


class Dispatcher:
    """Routes the frames of every connection of one listener."""

    def __init__(
        self,
        frame_handlers: Mapping[ApiKey, FrameHandler],
        message_handlers: Mapping[ApiKey, MessageHandler],
        turns: Turns,
        on_storage_failure: Callable[[BaseException], None],
    ) -> None:
        missing = set(APIS) - set(frame_handlers) - set(message_handlers)
        assert not missing, f"advertised without a handler: {missing}"
        self._frame_handlers = frame_handlers
        self._message_handlers = message_handlers
        self._turns = turns
        self._on_storage_failure = on_storage_failure
        self._tasks: set[asyncio.Task[None]] = set()

    def __call__(self, connection: ClientConnection, frame: memoryview) -> Sequence[ResponsePart] | None:
        """Handle one frame (see `Dispatch`). A malformed frame closes its connection, as in Kafka."""
        try:
            header = parse_request_header(frame)
            api = APIS.get(header.api_key)
            if api is None or not api.min_version <= header.api_version <= api.max_version:
                return self._refuse_version(connection, api, header)
            request = tuple.__new__(Request, (connection, header, frame[header.body :]))
            frame_handler = self._frame_handlers.get(api.key)
            if frame_handler is not None:
                return frame_handler(request)
            if len(request.body) >= LONG_REQUEST:
                connection.keep_frame()
                self._answer_later(api, request, self._respond_to_long(api, request))
                return None
            message = decode_request(api.key, header.api_version, request.body)
            return self._handle_message(api, request, message)
        except KafkaError as error:
            connection.refuse(error)
        except Exception as error:  # noqa: BLE001 - the root of every request; `_failed` tells whose failure it is
            self._failed(connection, error)
        return None

    def _failed(self, connection: ClientConnection, error: BaseException) -> None:
        """Close the connection of a failed request.

        Only a disk failure stops the node: a client that can provoke a bug must not be able to stop the
        broker.
        """
        if isinstance(error, StorageError):
            self._on_storage_failure(error)
        else:
            _EVENTS.error("request.failed", failure=error)
        connection.close()

    def _refuse_version(
        self, connection: ClientConnection, api: Api | None, header: RequestHeader
    ) -> Sequence[ResponsePart] | None:
        if api is not None and api.key is ApiKey.API_VERSIONS:
            return [_unsupported_api_versions(header.correlation_id)]
        name = f"API key {header.api_key}" if api is None else api.name
        connection.refuse(
            KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"{name} version {header.api_version} is not served")
        )
        return None

    def _handle_message(self, api: Api, request: Request, message: Message) -> Sequence[ResponsePart] | None:
        result = self._message_handlers[api.key](request, message)
        if isinstance(result, Generator):
            result = self._turns.begin(result, request.connection)
        if not isinstance(result, Message):
            self._answer_later(api, request, result)
            return None
        return [encode_response(api.key, request.version, request.header.correlation_id, result)]

    async def _respond_to_long(self, api: Api, request: Request) -> Message:
        """Decode a long request in steps, and call its handler."""
        steps = decode_request_in_steps(api.key, request.version, request.body)
        message = await self._turns.finish(steps, request.connection)
        result = self._message_handlers[api.key](request, message)
        if isinstance(result, Generator):
            return await self._turns.finish(result, request.connection)
        return result if isinstance(result, Message) else await result

    def _answer_later(self, api: Api, request: Request, response: Awaitable[Message]) -> None:
        reply = request.connection.defer(hold=True)
        task = asyncio.ensure_future(self._answer(api, request, response, reply))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _answer(
        self, api: Api, request: Request, response: Awaitable[Message], reply: ResponseSlot
    ) -> None:
        header = request.header
        try:
            steps = encode_response_in_steps(
                api.key, header.api_version, header.correlation_id, await response
            )
            reply.send([await self._turns.finish(steps, request.connection)])
        except KafkaError as error:
            request.connection.refuse(error)
        except Exception as error:  # noqa: BLE001 - as in `__call__`
            self._failed(request.connection, error)

    async def close(self) -> None:
        """Cancel all requests in progress."""
        self._turns.close()
        for task in tuple(self._tasks):
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)


def _unsupported_api_versions(correlation_id: int) -> bytes:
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
