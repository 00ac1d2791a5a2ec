"""Serves the calls of `kafkawire.private` that brokers forward to the active controller."""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from kafkawire.private.call import PrivateCall
from kraft.server.controller.service import ControllerService
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.calls import PRIVATE_PREFIX
from metadata.serde import from_wire


def serve_private[A, R](
    handlers: Handlers,
    service: ControllerService,
    call: PrivateCall[A, R],
    answer: Callable[[A], Awaitable[R]],
) -> None:
    """Answer `call` while this controller is active. The broker has checked the caller's permission."""

    async def handle(_link: Link, value: Any) -> CallResult:
        if not service.active:
            raise service.not_active()
        reply = await answer(call.decode_argument(from_wire(bytes, value)))
        return CallResult(msgspec.json.encode(reply))

    handlers.handle(PRIVATE_PREFIX + call.name, handle)
