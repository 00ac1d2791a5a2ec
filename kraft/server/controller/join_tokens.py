"""Serves `kraft join-token rotate` on the active controller."""

import asyncio
import contextlib
import secrets
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import Nothing
from kafkawire.private.joining import ROTATE_JOIN_TOKEN, Rotation
from kraft.process.events import Events
from kraft.server.controller.private_calls import serve_private
from kraft.server.controller.service import ControllerService
from kraft.server.transport.server.handlers import Handlers
from metadata.controller.commands.join_commands import RotateJoinToken, RotateJoinTokenReply

SPREAD_TIMEOUT: Final = 3.0
"""Seconds for which the reply waits until the brokers have the new token."""
_CHECK_INTERVAL: Final = 0.05
_SALT_BYTES: Final = 32


def serve_rotation(handlers: Handlers, service: ControllerService, *, has_token: bool) -> None:
    """Register the call. `has_token` says whether this node has founded or joined its cluster."""

    async def rotate(_: Nothing) -> Rotation:
        if not has_token:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                "there is no join token: the active controller was started without --init or --join",
            )
        reply = await service.execute(RotateJoinToken(secrets.token_bytes(_SALT_BYTES)))
        assert isinstance(reply, RotateJoinTokenReply)
        Events("join").info("join.token_rotated", generation=reply.generation)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SPREAD_TIMEOUT):
                while not _has_spread(service, reply.offset):  # noqa: ASYNC110 - heartbeats raise no event
                    await asyncio.sleep(_CHECK_INTERVAL)
        return Rotation(reply.generation)

    serve_private(handlers, service, ROTATE_JOIN_TOKEN, rotate)


def _has_spread(service: ControllerService, offset: int) -> bool:
    return all(
        service.metadata_offset(broker.broker_id) >= offset for broker in service.image.active_brokers()
    )
