"""Bounds the memory of incoming requests over all connections, like Kafka's `queued.max.request.bytes`.

A small request fits into its connection's own buffer. A larger request is charged in parts as its buffer
grows, and waits while no memory is left. Any free memory admits a request, so every request can be received
under any limit. The limit is lower while the other accounts of the `MemoryBudget` need the memory.

Nobody can take the last bytes from the others:

- Requests above LARGE bytes leave a quarter of the limit to smaller requests, and those above HUGE half.
- A client id, and a user with all its client ids, may hold only a multiple of what is still free. A lone
  client id thus gets four fifths, and clients that all want more end up with equal shares.
- While memory is not plentiful, slow and silent connections lose the room that they do not use.
- While connections wait, a client that stalls within a request is disconnected.

Half-arrived requests could take all memory, and wait for each other. So the last bytes go only to requests
that reserve their whole size, and one half-arrived request at a time may exceed the limit.
"""

import asyncio
from collections import Counter, OrderedDict, deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.network.memory_budget import MIN_BUDGET, MemoryAccount, MemoryBudget
from logstore.disk.memory_share import scaled

LIMIT: Final = 512 * 1024 * 1024
"""The default limit in bytes."""
LARGE: Final = 256 * 1024
HUGE: Final = 4 * 1024 * 1024
CLIENT_MULTIPLE: Final = 4
USER_MULTIPLE: Final = 16
"""Bytes that a client id, and a user, may hold for each byte that is free."""
SPARE_DIVISOR: Final = 16
"""A client id that holds less than the limit divided by this may have larger buffers than it needs."""
WHOLE_DIVISOR: Final = 32
"""The limit divided by this is left to requests that reserve their whole size."""
BUFFERS_PER_PASS: Final = 32
"""Waiting connections that are served, or buffers that are reviewed, in one pass of the event loop."""
REVIEW_INTERVAL: Final = 1.0
"""Seconds between the searches for slow connections."""
INTERVAL: Final = 5.0
"""Seconds between progress checks while connections wait for memory."""
RECLAIM_INTERVAL: Final = 0.1
"""Seconds between two searches for spare buffers on behalf of other accounts."""
MIN_PROGRESS: Final = 64 * 1024
"""Bytes of a request that must arrive per INTERVAL."""
MAX_INTERVALS: Final = 60
"""A long request must also arrive fast enough to be complete within this many intervals."""


class ArrivingRequest(NamedTuple):
    """The `size` of the arriving request, and all bytes that have `arrived` on its connection.

    `size` is 0 between requests, and while reading is paused.
    """

    size: int
    arrived: int


class Client(NamedTuple):
    """The owner of a share: a user's principal, and one of its client ids."""

    user: str
    client_id: str


class MemoryWaits(NamedTuple):
    """The connections that wait for memory. While incoming requests wait, the client with the most bytes."""

    connections: int = 0
    largest_holder: tuple[Client, int] | None = None


class _Need(NamedTuple):
    """The facts that decide on a reservation. Connections with equal needs wait in one queue."""

    client: Client
    quarters: int
    """The quarters of the limit that requests of this size may use."""
    has_begun: bool
    """Whether the connection already holds memory."""


class Receiver(Protocol):
    """The methods that `RequestMemory` needs of a connection."""

    @property
    def client(self) -> Client: ...

    def progress(self) -> ArrivingRequest: ...

    def give_back(self) -> None:
        """Release a spare buffer."""

    def review(self) -> None:
        """Release unused room, if few bytes have arrived since the previous call."""

    def memory_released(self) -> None:
        """Retry the refused reservation, within this call."""

    def abort(self) -> None: ...


class RequestMemory:
    """Bytes that connections have beyond their first buffer. `limit` is for all of them together."""

    def __init__(self, limit: int = LIMIT) -> None:
        self._limit = limit
        self.budget = MemoryBudget(max(limit, min(MIN_BUDGET, scaled(LIMIT))), self._reclaim)
        self.budget.on_release.append(self._serve_soon)
        self._account = self.budget.incoming
        self._next_reclaim = 0.0
        self._taken: dict[Receiver, tuple[Client, int]] = {}
        self._by_client: Counter[Client] = Counter()
        self._by_user: Counter[str] = Counter()
        self._waiting: dict[Receiver, _Need] = {}
        self._queues: dict[_Need, OrderedDict[Receiver, None]] = {}
        """The queue that was served longest ago comes first."""
        self._served: Receiver | None = None
        """The connection whose wait has just ended."""
        self._overdrawn: Receiver | None = None
        """The connection that exceeds the limit to finish its request."""
        self._progress: dict[Receiver, ArrivingRequest] = {}
        self._next_check: asyncio.TimerHandle | None = None
        self._is_serving_due = False
        self._is_review_due = False
        self.is_short = False
        """Whether connections wait for memory. Other connections then release their spare buffers."""

    @property
    def total(self) -> int:
        """The reserved bytes."""
        return self._account.used

    @property
    def waiting(self) -> int:
        """The number of connections that wait for memory."""
        return len(self._waiting)

    def largest_holder(self) -> tuple[Client, int] | None:
        """The client that holds the most, and its bytes."""
        return max(self._by_client.items(), key=lambda usage: usage[1], default=None)

    @property
    def _allowance(self) -> int:
        return min(self._limit, self._account.allowance)

    @property
    def is_plentiful(self) -> bool:
        """Whether requests that wait for long would leave room for requests of every size."""
        return self.total < self._allowance // 4

    def can_spare(self, client: Client) -> bool:
        """Whether a connection of this client may have more room than its bytes need."""
        return self.is_plentiful and self._by_client[client] < self._allowance // SPARE_DIVISOR

    # -- reservations -----------------------------------------------------------------------------

    def take_part(self, receiver: Receiver, size: int, whole: int) -> bool:
        """Raise a reservation to `size` bytes, for a request that may need `whole`. See `take`."""
        need = self._need(receiver, whole)
        margin = self._allowance // WHOLE_DIVISOR
        if self._must_queue(receiver, need) or not self._has_room(need, margin):
            return False
        self._grant(receiver, size)
        return True

    def take(self, receiver: Receiver, size: int) -> bool:
        """Raise a reservation to all `size` bytes that a request needs. False means that it must wait."""
        need = self._need(receiver, size)
        if not self._has_room(need) and not self.is_short:
            self._release_spare_buffers()  # during a shortage, connections do that by themselves
        if self._must_queue(receiver, need) or not self._admits(need):
            return False
        if not self._has_room(need):
            self._overdrawn = receiver
        self._grant(receiver, size)
        return True

    def _need(self, receiver: Receiver, size: int) -> _Need:
        if size <= LARGE:
            quarters = 4
        elif size <= HUGE:
            quarters = 3
        else:
            quarters = 2
        return _Need(receiver.client, quarters, receiver in self._taken)

    def _must_queue(self, receiver: Receiver, need: _Need) -> bool:
        queue = self._queues.get(need)
        return queue is not None and receiver is not self._served and receiver is not next(iter(queue))

    def _admits(self, need: _Need) -> bool:
        return self._has_room(need) or (need.has_begun and self._overdrawn is None)

    def _has_room(self, need: _Need, margin: int = 0) -> bool:
        free = -(-self._allowance * need.quarters // 4) - margin - self.total
        return (
            self._by_client[need.client] < CLIENT_MULTIPLE * free
            and self._by_user[need.client.user] < USER_MULTIPLE * free
        )

    def _grant(self, receiver: Receiver, size: int) -> None:
        self.stop_waiting(receiver)
        self.set(receiver, size)

    def set(self, receiver: Receiver, size: int) -> None:
        """Set a connection's reservation to `size` bytes, without a check."""
        before = 0
        if receiver in self._taken:
            former, before = self._taken.pop(receiver)
            self._count(former, -before)
        if size:
            self._taken[receiver] = receiver.client, size
            self._count(receiver.client, size)
        self._account.add(size - before)
        if size < before:
            self._progress.pop(receiver, None)  # the next request starts from zero
            if receiver is self._overdrawn:
                self._overdrawn = None
            self._serve_soon()
        elif not self._is_review_due:
            self._schedule_review()

    def _count(self, client: Client, size: int) -> None:
        self._by_client[client] += size
        self._by_user[client.user] += size
        if not self._by_client[client]:
            self._by_client.pop(client)
            if not self._by_user[client.user]:
                self._by_user.pop(client.user)

    def leave(self, receiver: Receiver) -> None:
        """Release the memory of a closed connection."""
        self.stop_waiting(receiver)
        self._progress.pop(receiver, None)
        self.set(receiver, 0)

    # -- waiting ----------------------------------------------------------------------------------

    def wait(self, receiver: Receiver, size: int) -> None:
        """Queue a connection until it can `take` this size. The queues take turns."""
        need = self._need(receiver, size)
        if self._waiting.get(receiver) == need:
            return
        self.stop_waiting(receiver)
        self._waiting[receiver] = need
        self._queues.setdefault(need, OrderedDict())[receiver] = None
        self._progress.pop(receiver, None)  # the client is not to blame for this wait
        self.is_short = True
        if self._next_check is None:
            self._schedule_check()

    def stop_waiting(self, receiver: Receiver) -> None:
        """Take a connection out of its queue, if it waits."""
        if (need := self._waiting.pop(receiver, None)) is not None:
            del self._queues[need][receiver]
            if not self._queues[need]:
                del self._queues[need]
        self.is_short = bool(self._waiting)

    def _serve_soon(self) -> None:
        if self._waiting and not self._is_serving_due:
            self._is_serving_due = True
            asyncio.get_running_loop().call_soon(self._serve_waiting)

    def _serve_waiting(self) -> None:
        self._is_serving_due = False
        needs = deque(self._queues)
        left = BUFFERS_PER_PASS
        while needs and left:
            need = needs.popleft()
            if need not in self._queues or not self._admits(need):
                continue
            queue = self._queues.pop(need)
            self._queues[need] = queue
            receiver = next(iter(queue))
            self._served = receiver
            self.stop_waiting(receiver)
            receiver.memory_released()
            self._served = None
            needs.append(need)
            left -= 1
        if needs:
            self._serve_soon()

    # -- memory that is held without use ----------------------------------------------------------

    def _release_spare_buffers(self) -> None:
        for receiver in tuple(self._taken):
            receiver.give_back()

    def _reclaim(self) -> None:
        now = asyncio.get_running_loop().time()
        if self.total > self.budget.guaranteed and now >= self._next_reclaim:
            self._next_reclaim = now + RECLAIM_INTERVAL
            self._release_spare_buffers()

    def _schedule_review(self) -> None:
        self._is_review_due = bool(self._taken) and not self.is_plentiful
        if self._is_review_due:
            asyncio.get_running_loop().call_later(REVIEW_INTERVAL, self.review_buffers)

    def review_buffers(self) -> None:
        """Let each connection that holds memory `review` its buffer."""
        self._review(list(self._taken))

    def _review(self, receivers: list[Receiver]) -> None:
        for receiver in receivers[-BUFFERS_PER_PASS:]:
            receiver.review()
        del receivers[-BUFFERS_PER_PASS:]
        if receivers:
            asyncio.get_running_loop().call_soon(self._review, receivers)
        else:
            self._schedule_review()

    def _schedule_check(self) -> None:
        self._next_check = asyncio.get_running_loop().call_later(INTERVAL, self.disconnect_stalled)

    def disconnect_stalled(self) -> None:
        """Disconnect clients that have stopped in the middle of a request, if connections wait."""
        self._next_check = None
        if not self._waiting:
            self._progress.clear()
            return
        before = self._progress
        self._progress = {receiver: receiver.progress() for receiver in self._taken}
        for receiver, (size, arrived) in tuple(self._progress.items()):
            last = before.get(receiver)
            if last is None or not size or last.size != size:
                continue
            if arrived - last.arrived < max(MIN_PROGRESS, size // MAX_INTERVALS):
                receiver.abort()
        self._schedule_check()


class RebalanceMemory:
    """Bounds the long requests that wait for a rebalance.

    A rebalance may take minutes, so these requests get about half of the memory that is available.
    """

    def __init__(self, account: MemoryAccount) -> None:
        self._account = account

    @contextmanager
    def reserved(self, size: int) -> Iterator[None]:
        """Count a request of `size` bytes. Raises KafkaError if memory is short.

        A lone request always fits. Others may take half of the rest of that share, so smaller requests fit.
        """
        used = self._account.used
        if used and not self._account.has_room(used + 4 * size):  # size <= (allowance / 2 - used) / 2
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                f"a request of {size} bytes does not fit beside the requests that wait for rebalances. "
                "Send less member metadata.",
            )
        with self._account.holding(size):
            yield
