"""Delays the response that announces new partitions, until the other brokers serve them too.

Brokers learn of a partition one after the other. A quick client would reach a leader that does not know the
partition yet, get a retriable error, and back off for 100 ms or more.
"""

import asyncio
import math
from contextlib import suppress
from typing import Final

from kafkawire.errors import KafkaError
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.cluster.broker_links import is_large
from kraft.server.broker.part import Part
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link

AWAIT_IMAGE: Final = "broker.await_image"
"""The call that returns when the broker has published the metadata up to an offset."""


class Propagation(Part):
    """Waits for the other brokers' metadata, at most for `create.topics.propagation.wait.ms`."""

    def __init__(self, base: BrokerBase) -> None:
        self._base = base
        self._timeout = base.configuration.seconds("create.topics.propagation.wait.ms")

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(AWAIT_IMAGE, self._answer)

    async def wait(self, longest: float = math.inf) -> None:
        """Wait until the linked brokers have this broker's metadata. A large cluster has too many to ask."""
        image = self._base.metadata.image
        timeout = min(self._timeout, longest)
        if timeout > 0 and not is_large(image):
            serving = (broker.broker_id for broker in image.brokers.values() if not broker.fenced)
            await asyncio.gather(*(self._ask(broker_id, image.offset, timeout) for broker_id in serving))

    async def _ask(self, broker_id: int, offset: int, timeout: float) -> None:
        peer = self._base.broker_links.peer(broker_id)
        if peer is not None and peer.connected:
            with suppress(PeerError, KafkaError):  # a client that is too quick retries
                await peer.call(AWAIT_IMAGE, offset, timeout=timeout)

    async def _answer(self, _link: Link, offset: int) -> CallResult:
        await self._base.metadata.wait_until(lambda image: image.offset >= offset, self._timeout)
        return CallResult(None)
