"""Requests of a share group's members to a partition's leader. Their code loads at the first request."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from functools import cache
from typing import TYPE_CHECKING

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import FrameHandler
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link

if TYPE_CHECKING:
    from kraft.server.broker.handlers.shares.share_requests import ShareRequests


def frame_handlers(context: BrokerContext) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""

    @cache
    def requests() -> ShareRequests:
        from kraft.server.broker.handlers.shares.share_requests import ShareRequests

        return ShareRequests(context)

    return dict.fromkeys(
        (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE), lambda request: requests().handle(request)
    )


def write_dead_letters(context: BrokerContext, _link: Link, value: object) -> Awaitable[CallResult]:
    """Answer another broker's WRITE_DEAD_LETTERS."""
    from kraft.server.broker.shares.letter_channel import receive_letters

    return receive_letters(context, value)
