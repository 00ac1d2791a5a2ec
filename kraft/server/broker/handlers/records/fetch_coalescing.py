"""Coalesces equal fetches, so that one append is read and encoded once for all of them.

Readers at the end of the same partitions send equal fetches.

1. The first fetch is the *head*. The head waits like any fetch: it watches, reads and has a timer.
2. An equal fetch *joins* while the head has found no records. A joined fetch reads and watches nothing.
3. When the head has enough records and no error, each joined fetch gets a copy of the response. The copies
   differ in their correlation id and session id. Each client's rights are checked at its join and its copy.
4. When the head ends in any other way, the oldest joined fetch becomes the head, and reads for itself.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Protocol, cast

import msgspec

from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult, encode_fetch_response
from kafkawire.frequent.fetch_response import readdress
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.fetch_lingers import Linger, Lingers
from kraft.server.broker.handlers.records.fetch_sessions import SESSIONLESS, FetchSession
from kraft.server.broker.handlers.records.fetched import FetchResults, may_end_early
from kraft.server.broker.handlers.records.guarded_reads import refusal
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request, close_after
from kraft.server.broker.network.outgoing import ResponsePart, joined_if_small
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.stepping.scheduler import Lane
from kraft.server.system.loop_load import LoopLoad

NO_BODY = memoryview(b"")
"""The body of a waiting request, which must not keep the connection's buffer."""


class Head(Protocol):
    """The fetch that reads for the joined fetches."""

    fetched: FetchResults

    def linger(self, linger: Linger) -> None: ...


class JoinedFetch(msgspec.Struct, frozen=True):
    """A fetch that waits for a head. `request` has no body; `deadline` is in loop time."""

    request: Request
    fetch: FetchRequest
    session: FetchSession
    wanted: Sequence[FetchPartition]
    slot: ResponseSlot
    deadline: float


class CoalescedFetches:
    """A head, and the equal fetches that have joined the head."""

    __slots__ = ("head", "joined", "key")

    def __init__(self, key: Hashable, head: Head) -> None:
        self.key = key
        self.head = head
        self.joined: OrderedDict[ClientConnection, JoinedFetch] = OrderedDict()
        """In the order of their deadlines, since equal fetches have the same `max_wait_ms`."""


def coalescing_key(
    request: Request, fetch: FetchRequest, wanted: Sequence[FetchPartition]
) -> Hashable | None:
    """What equal fetches have in common. None if the fetch cannot wait, or its wait depends on the client."""
    client = request.connection.session
    if (
        not wanted
        or min(fetch.max_wait_ms, fetch.min_bytes) <= 0
        or fetch.replica_id >= 0
        or client.listed_partitions
    ):
        return None
    limits = (fetch.max_wait_ms, fetch.min_bytes, fetch.max_bytes, client.fetch_limit)
    return request.header.api_version, fetch.isolation_level, limits, frozenset(wanted)


class FetchCoalescer:
    """The coalesced fetches of one broker. A connection has at most one waiting fetch, which bounds them.

    `read_alone` lets a joined fetch read for itself: as the new head of the given fetches, or without others.
    """

    def __init__(
        self,
        context: BrokerContext,
        reads: Lane,
        read_alone: Callable[[JoinedFetch, CoalescedFetches | None], None],
    ) -> None:
        self._rights = context.rights if context.rights.enabled else None
        self._count = context.traffic.fetched
        self._now = context.clock.monotonic
        self._has_short_waits = context.configuration.has_short_waits
        self._reads = reads
        self._read_alone = read_alone
        self._by_key: dict[Hashable, CoalescedFetches] = {}
        self.lingers = Lingers(self._now, LoopLoad(self._now).is_busy)

    def open(self, key: Hashable, head: Head) -> CoalescedFetches:
        """Let later fetches join this head, instead of an earlier head with the same key."""
        coalesced = CoalescedFetches(key, head)
        self._by_key[key] = coalesced
        return coalesced

    def join(
        self,
        key: Hashable,
        request: Request,
        fetch: FetchRequest,
        session: FetchSession,
        wanted: Sequence[FetchPartition],
        max_wait: float,
    ) -> bool:
        """Add a fetch to a waiting head. False if the fetch must read for itself."""
        coalesced = self._by_key.get(key)
        connection = request.connection
        # Records that were read before the fetch may be gone by now.
        if coalesced is None or coalesced.head.fetched.size or not self._may_read(request, session, wanted):
            return False
        slot = connection.defer(hold=True)
        slot.on_lost += (partial(coalesced.joined.pop, connection, None),)
        if self._has_short_waits and may_end_early(request.header.api_version, fetch):
            slot.end_poll = partial(self._end_wait, coalesced, connection)
        deadline = asyncio.get_running_loop().time() + max_wait
        asker = Request(connection, request.header, NO_BODY)
        coalesced.joined[connection] = JoinedFetch(asker, fetch, session, wanted, slot, deadline)
        if (linger := self.lingers.of(connection)) is not None:
            coalesced.head.linger(linger)
        return True

    def _end_wait(self, coalesced: CoalescedFetches, connection: ClientConnection) -> None:
        """Let a joined fetch read for itself and respond, while the head and the others go on waiting."""
        if (joined := coalesced.joined.pop(connection, None)) is not None:
            now = asyncio.get_running_loop().time()
            self._read_alone(msgspec.structs.replace(joined, deadline=now), None)

    def respond(self, coalesced: CoalescedFetches, head: JoinedFetch, fetched: FetchResults) -> None:
        """Respond to the head and to all joined fetches with the head's results."""
        self._close(coalesced)
        self.note_served(fetched, (head.request.connection, *coalesced.joined))
        response = _SharedResponse(head.request.version, fetched.results, self._count)
        self._send_copy(response, head)
        send = partial(self._send_copies, response, coalesced)
        self._reads.run(send)

    def replace_head(self, coalesced: CoalescedFetches) -> None:
        """Let the oldest joined fetch read, after the head has ended without records for the others."""
        if coalesced.joined:
            self._read_alone(coalesced.joined.popitem(last=False)[1], coalesced)
        else:
            self._close(coalesced)

    def note_served(self, fetched: FetchResults, connections: Sequence[ClientConnection]) -> None:
        """Count the connections that get these results towards a linger, and towards early responses."""
        if fetched.size:
            for connection in connections:
                connection.session.fetches_with_records += 1
        if (partition := fetched.tailed_partition()) is not None:
            self.lingers.served(partition, connections)

    def _close(self, coalesced: CoalescedFetches) -> None:
        if self._by_key.get(coalesced.key) is coalesced:
            del self._by_key[coalesced.key]

    def _may_read(self, request: Request, session: FetchSession, wanted: Sequence[FetchPartition]) -> bool:
        if (rights := self._rights) is not None:
            for part in wanted:
                if refusal(rights, request, part, session.names.get(part.topic)) is not None:
                    return False
        return True

    def _send_copies(self, response: _SharedResponse, coalesced: CoalescedFetches, until: float) -> bool:
        """See `scheduler.Resumable`."""
        while coalesced.joined:
            self._send_copy(response, coalesced.joined.popitem(last=False)[1])
            if self._now() > until:
                break
        return not coalesced.joined

    def _send_copy(self, response: _SharedResponse, joined: JoinedFetch) -> None:
        request = joined.request
        try:
            if self._may_read(request, joined.session, joined.wanted):
                request.connection.send_at_once(joined.slot, response.copy(joined))
            else:
                self._read_alone(joined, None)
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(request.connection, error)


class _SharedResponse:
    """The results of a head, encoded once for each selection and order that the joined fetches need."""

    def __init__(
        self, version: int, results: Sequence[FetchResult], count: Callable[[Sequence[FetchResult]], None]
    ) -> None:
        self._version = version
        self._results = {result[:2]: result for result in results}
        self._count = count
        self._encoded: dict[tuple[Hashable, ...], Sequence[ResponsePart]] = {}
        self._by_session: dict[FetchSession, tuple[list[FetchResult], Sequence[ResponsePart]]] = {}
        """For fetches without a cached session. They share their session only if their bytes are equal."""

    def copy(self, joined: JoinedFetch) -> list[ResponsePart]:
        """The response to one fetch."""
        selected, (first, *others) = self._by_session.get(joined.session) or self._select(joined)
        self._count(selected)
        assert isinstance(first, bytes)
        correlation_id = joined.request.header.correlation_id
        return [readdress(self._version, first, correlation_id, joined.session.session_id), *others]

    def _select(self, joined: JoinedFetch) -> tuple[list[FetchResult], Sequence[ResponsePart]]:
        selected = joined.session.select_results([self._results[part[:2]] for part in joined.wanted])
        key = tuple([result[:2] for result in selected])
        if key not in self._encoded:
            parts = encode_fetch_response(self._version, 0, selected)
            self._encoded[key] = joined_if_small(cast("list[ResponsePart]", parts))
        if joined.session.session_id == SESSIONLESS:
            self._by_session[joined.session] = selected, self._encoded[key]
        return selected, self._encoded[key]
