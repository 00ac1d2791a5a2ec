"""Lets equal fetches wait together, so that one append is read and encoded once for all of them.

Readers at the end of the same partitions send equal fetches. Such fetches form a *crowd*:

1. The first fetch is the crowd's *head*. The head waits like any fetch: it watches, reads and has a timer.
2. An equal fetch *joins* while the head has found no records. A joined fetch reads and watches nothing.
3. When the head has enough records and no error, each joined fetch gets a copy of the response. The copies
   differ in their correlation id and session id. Each client's rights are checked at its join and its copy.
4. When the head ends in any other way, the oldest joined fetch becomes the head, and reads for itself.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from typing import Protocol, cast

import msgspec

from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult, encode_fetch_response
from kafkawire.frequent.fetch_response import readdress
from kraft.server.broker.handlers.records.fetch_rests import Rest
from kraft.server.broker.handlers.records.fetch_sessions import FetchSession
from kraft.server.broker.handlers.records.fetched import FetchResults
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.outgoing import ResponsePart, joined_if_small
from kraft.server.broker.network.response_slot import ResponseSlot


class Head(Protocol):
    """The fetch that reads for its crowd."""

    fetched: FetchResults

    def rest(self, rest: Rest) -> None: ...


class JoinedFetch(msgspec.Struct, frozen=True):
    """A fetch that waits for its crowd's head. `request` has no body; `deadline` is in loop time."""

    request: Request
    fetch: FetchRequest
    session: FetchSession
    wanted: Sequence[FetchPartition]
    slot: ResponseSlot
    deadline: float


class Crowd:
    """Equal fetches. `fetch`, `session` and `wanted` are those of the first head."""

    __slots__ = ("fetch", "head", "joined", "keys", "session", "wanted")

    def __init__(
        self, keys: Sequence[Hashable], head: Head, fetch: FetchRequest, session: FetchSession
    ) -> None:
        self.keys = keys
        self.head = head
        self.fetch = fetch
        self.session = session
        self.wanted = head.fetched.wanted
        self.joined: OrderedDict[ClientConnection, JoinedFetch] = OrderedDict()
        """In the order of their deadlines, since equal fetches have the same `max_wait_ms`."""


class Crowds:
    """The crowds of one broker. A connection has at most one waiting fetch, which bounds them."""

    def __init__(self) -> None:
        self._by_key: dict[Hashable, Crowd] = {}

    def joinable(self, key: Hashable) -> Crowd | None:
        """The crowd that a fetch may join. Records that were read before the fetch may be gone by now."""
        crowd = self._by_key.get(key)
        return None if crowd is None or crowd.head.fetched.size else crowd

    def open(self, crowd: Crowd) -> None:
        """Let later fetches find the crowd, instead of an earlier crowd with the same keys."""
        for key in crowd.keys:
            self._by_key[key] = crowd

    def close(self, crowd: Crowd) -> None:
        """Undo `open`."""
        for key in crowd.keys:
            if self._by_key.get(key) is crowd:
                del self._by_key[key]


class SharedResponse:
    """The results of a head, encoded once for each selection and order that its crowd's fetches need."""

    def __init__(
        self, version: int, results: Sequence[FetchResult], count: Callable[[Sequence[FetchResult]], None]
    ) -> None:
        self._version = version
        self._results = {result[:2]: result for result in results}
        self._count = count
        self._encoded: dict[tuple[Hashable, ...], Sequence[ResponsePart]] = {}
        self._wanted: Sequence[FetchPartition] = ()
        self._selected: Sequence[FetchResult] = ()
        self._parts: Sequence[ResponsePart] = ()

    def copy(
        self, correlation_id: int, session: FetchSession, wanted: Sequence[FetchPartition]
    ) -> list[ResponsePart]:
        """The response to one fetch. Only fetches without a cached session share their `wanted`."""
        if wanted is not self._wanted:
            self._wanted = wanted
            self._selected = session.select_results([self._results[part[:2]] for part in wanted])
            key = tuple([result[:2] for result in self._selected])
            if key not in self._encoded:
                parts = encode_fetch_response(self._version, 0, self._selected)
                self._encoded[key] = joined_if_small(cast("list[ResponsePart]", parts))
            self._parts = self._encoded[key]
        self._count(self._selected)
        first, *rest = self._parts
        assert isinstance(first, bytes)
        return [readdress(self._version, first, correlation_id, session.session_id), *rest]
