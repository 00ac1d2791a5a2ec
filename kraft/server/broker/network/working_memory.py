"""Admits the requests that take far more memory than their own bytes: long requests, and reads.

The size of a response is unknown until it is built. A request therefore reserves an estimate, from its own
size and from the recent responses of its *kind*: the requests of the same API and of a similar size. Without
room it waits undecoded, and its connection starts nothing else. A waiting request leaves with its client.

Each kind has its own queue and at most half of the memory, so a storm of one kind does not stop the others.
Within a queue the clients take turns, so a storm of one client does not stop the others either.
While unread responses have no room, kinds with large responses wait too.

Short requests that change something never wait here. Heartbeats and commits must not queue behind reads, and
a JoinGroup request may be the one for which the admitted requests are waiting.
"""

import asyncio
from collections import OrderedDict
from typing import Final

from kraft.server.broker.network.memory_budget import MemoryBudget
from kraft.server.broker.network.request_memory import Client
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.network.unread_responses import LARGE_BACKLOG

REQUEST_GROWTH: Final = 32
RESPONSE_GROWTH: Final = 10
"""Bytes of objects for each encoded byte."""
MAX_REQUEST_OBJECTS: Final = 20 * 1024 * 1024
"""Bytes of the objects of a request with MAX_REQUEST_ITEMS items, without its strings."""
MIN_ESTIMATE: Final = 256 * 1024
FIRST_ESTIMATE: Final = 4 * 1024 * 1024
"""Bytes to build a response: at least, and before the first response of a kind."""


class RequestKind:
    """The requests of one API that have between half of `size` and `size` bytes."""

    __slots__ = ("_decoded", "estimate", "response_size", "running", "waiting")

    def __init__(self, size: int) -> None:
        self._decoded = min(size * REQUEST_GROWTH, size + MAX_REQUEST_OBJECTS)
        self.response_size = 0
        self.estimate = self._decoded + FIRST_ESTIMATE
        self.running = 0
        self.waiting: OrderedDict[Client, OrderedDict[Reservation, None]] = OrderedDict()
        """The requests of each client. The client that was served longest ago comes first."""

    def remove(self, reservation: Reservation) -> None:
        """Take a request out of the queue, if it waits."""
        client = reservation.client
        if client is not None and reservation in self.waiting.get(client, ()):
            del self.waiting[client][reservation]
            if not self.waiting[client]:
                del self.waiting[client]

    def pop(self) -> Reservation:
        """Remove the first request of the client whose turn it is."""
        client, requests = next(iter(self.waiting.items()))
        self.waiting.move_to_end(client)
        self.remove(reservation := next(iter(requests)))
        return reservation

    def note_response(self, size: int) -> None:
        """Follow a larger response at once, and smaller responses slowly."""
        self.response_size = max(size, self.response_size * 7 // 8)
        self.estimate = self._decoded + max(MIN_ESTIMATE, self.response_size * RESPONSE_GROWTH)


class Reservation:
    """The memory of one request. `granted` is cancelled if the client leaves first."""

    __slots__ = ("_memory", "client", "granted", "kind", "size")

    def __init__(self, memory: WorkingMemory, kind: RequestKind, client: Client | None = None) -> None:
        self._memory = memory
        self.client = client
        """None for a request that has not waited."""
        self.kind = kind
        self.size = 0
        self.granted: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def release(self, response_size: int | None = None) -> None:
        """Give the memory back, or leave the queue. Further calls do nothing."""
        self.stop_waiting()
        size = self.size
        self.size = 0
        if size:
            if response_size is not None:
                self.kind.note_response(response_size)
            self._memory.release(self.kind, size)

    def stop_waiting(self) -> None:
        """Leave the queue. A request that has started keeps its memory."""
        self.kind.remove(self)
        self.granted.cancel()


class WorkingMemory:
    """The admitted and the waiting requests of one broker."""

    def __init__(self, budget: MemoryBudget) -> None:
        self._account = budget.working
        self._unread = budget.unread
        self._kinds: dict[tuple[int, int], RequestKind] = {}
        self._queued: dict[RequestKind, None] = {}
        """The kinds with waiting requests. The one that was served longest ago comes first."""
        self._is_serving = False
        budget.on_release.append(self._serve_waiting)

    @property
    def waiting(self) -> int:
        """The number of requests that wait for memory."""
        return sum(len(requests) for kind in self._queued for requests in kind.waiting.values())

    def kind_of(self, api_key: int, size: int) -> RequestKind:
        """The kind of a request whose body has `size` bytes."""
        key = api_key, size.bit_length()
        return self._kinds.get(key) or self._kinds.setdefault(key, RequestKind(1 << key[1]))

    def may_start(self, kind: RequestKind) -> bool:
        """Whether a new request need not wait. If it ends within its call, it needs no reservation."""
        return not kind.waiting and self._has_room(kind)

    def reserve_started(self, kind: RequestKind) -> Reservation:
        """Reserve memory for a request that `may_start` has just admitted."""
        reservation = Reservation(self, kind)
        self._grant(reservation)
        return reservation

    def reserve(self, kind: RequestKind, slot: ResponseSlot, client: Client) -> Reservation:
        """Reserve memory now, or after the earlier requests of this kind."""
        if self.may_start(kind):
            return self.reserve_started(kind)
        reservation = Reservation(self, kind, client)
        kind.waiting.setdefault(client, OrderedDict())[reservation] = None
        self._queued[kind] = None
        slot.on_lost += (reservation.stop_waiting,)
        return reservation

    def release(self, kind: RequestKind, size: int) -> None:
        """See `Reservation.release`."""
        kind.running -= 1
        self._account.add(-size)
        self._serve_waiting()

    def _has_room(self, kind: RequestKind) -> bool:
        if kind.response_size >= LARGE_BACKLOG and not self._unread.has_room():
            return False
        if not kind.running:
            return kind.estimate < 2 * MIN_ESTIMATE or self._account.has_room()
        # A kind leaves as much free as it has taken.
        return self._account.has_room((kind.running + 1) * kind.estimate)

    def _grant(self, reservation: Reservation) -> None:
        reservation.size = reservation.kind.estimate
        reservation.kind.running += 1
        self._account.add(reservation.size)
        reservation.granted.set_result(None)

    def _serve_waiting(self) -> None:
        if not self._queued or self._is_serving:  # a check for room may itself release spare buffers
            return
        self._is_serving = True
        for kind in tuple(self._queued):
            while kind.waiting and self._has_room(kind):
                reservation = kind.pop()
                if not reservation.granted.cancelled():
                    self._grant(reservation)
                self._queued[kind] = self._queued.pop(kind)
            if not kind.waiting:
                del self._queued[kind]
        self._is_serving = False
