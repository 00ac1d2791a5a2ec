"""Registers the calls by which followers fetch from this broker."""

from __future__ import annotations

from functools import partial

from kraft.server.broker.cluster.broker_links import BrokerLinks
from kraft.server.broker.part import Part
from kraft.server.broker.replication.before_0_5 import FETCH, NUDGE
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import STREAM
from kraft.server.broker.replication.fetcher_manager import CHECKSUMS
from kraft.server.transport.server.handlers import Handlers


class FetchService(Part):
    """Connects `server` to the links of other brokers."""

    def __init__(self, server: FetchServer, links: BrokerLinks) -> None:
        self._server = server
        self._links = links

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(FETCH, self._server.calls.fetch)
        handlers.handle(CHECKSUMS, self._server.checksums)
        handlers.handle_channel(STREAM, partial(self._server.stream, self._links.check_registered))
        handlers.handle_notify(NUDGE, self._server.calls.nudge)
