"""Keeps extents in bounded memory, and decides which extent to request next.

A consumer of many partitions takes a part of each segment in one fetch. Plain LRU would evict every segment
before its second part. So a request waits for room, and evicts only:

1. extents that were read to their end;
2. extents that nobody has read for a while;
3. any extent that has had MIN_STAY, if the request's readers starve.

Only `next_request` and `tick` evict, so an extent stays at hand within one step of a reader. All times are
seconds, as coarse as the calls of `tick`.
"""

from collections import OrderedDict
from collections.abc import Callable, Sized
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode
from logstore.remote.extents import BucketError, DamagedObjectError, Extent, MissingObjectError
from logstore.segments.loads import RemoteReadError, WouldWait
from logstore.steps import RemoteLoad

Waiter = Callable[[], None]

ENTRY_BYTES: Final = 4096
"""Charged for each extent, which bounds their number."""
MIN_STAY: Final = 1.0
KEPT_FOR: Final = 60.0
STARVES_WAITING: Final = 0.5
STARVES_ASKING: Final = 10.0
"""A request starves when readers have waited this long, or have kept asking while they read other records."""
WANTED_FOR: Final = 5.0
MAX_UNAWAITED: Final = 1024
"""Limits of the queued requests for which nobody waits."""
RETRY_AFTER: Final = 1.0
RETRY_BAD_OBJECT_AFTER: Final = 5.0
BAD_OBJECT: Final = (DamagedObjectError, MissingObjectError)


class ExtentRequest(msgspec.Struct, eq=False):
    """A queued or running request to the store."""

    extent: Extent
    topic_id: bytes
    since: float
    asked_at: float
    waited: float = 0.0
    waiters: dict[Waiter, RemoteLoad] = {}


class _Entry[V: Sized](msgspec.Struct):
    value: V
    arrived_at: float
    used_at: float


class ExtentCache[V: Sized]:
    """`size` counts the bytes of the kept and the requested extents. Only a lone extent exceeds `capacity`.

    An unfinished extent is in use for `idle_after` after each read. `wake` is called when `next_request` may
    have a request, and `on_failure` when a reader meets a failure.
    """

    def __init__(
        self,
        capacity: int,
        idle_after: float,
        wake: Callable[[], None],
        on_failure: Callable[[Extent, BucketError], None],
    ) -> None:
        self.capacity = capacity
        self.size = 0
        self.now = 0.0
        self.running: dict[Extent, ExtentRequest] = {}
        self._idle_after = idle_after
        self._wake = wake
        self._on_failure = on_failure
        self._in_use: OrderedDict[Extent, _Entry[V]] = OrderedDict()
        self._finished: OrderedDict[Extent, _Entry[V]] = OrderedDict()
        """Each has its least recently used extent first."""
        self._starving: OrderedDict[Extent, ExtentRequest] = OrderedDict()
        self._wanted: OrderedDict[Extent, ExtentRequest] = OrderedDict()
        self._ahead: OrderedDict[Extent, ExtentRequest] = OrderedDict()
        """The queues, by priority."""
        self._failed: dict[Extent, tuple[float, BucketError]] = {}

    # -- readers ----------------------------------------------------------------------------------

    def get(self, extent: Extent, topic_id: bytes) -> V:
        """The extent's value. Raises WouldWait, or RemoteReadError for a while after a failed request."""
        if (entry := self._in_use.pop(extent, None) or self._finished.pop(extent, None)) is not None:
            entry.used_at = self.now
            self._in_use[extent] = entry
            return entry.value
        if (failure := self._failed.get(extent)) is not None:
            raise self.report(extent, failure[1])
        raise WouldWait(_ExtentLoad(self, extent, topic_id))

    def report(self, extent: Extent, error: BucketError) -> RemoteReadError:
        """Note that a reader has met a failure, and return the reader's error."""
        self._on_failure(extent, error)
        return RemoteReadError(ErrorCode.KAFKA_STORAGE_ERROR, str(error))

    def finish(self, extent: Extent) -> None:
        """Note that a reader needs no more of the extent."""
        if (entry := self._in_use.pop(extent, None)) is not None:
            self._finished[extent] = entry
            self._wake()

    def read_ahead(self, extent: Extent, topic_id: bytes) -> None:
        """Request an extent when no reader lacks another extent."""
        if len(self._ahead) < MAX_UNAWAITED and not (self._has_outcome(extent) or self._request_for(extent)):
            self._ahead[extent] = ExtentRequest(extent, topic_id, self.now, self.now)
            self._wake()

    def want(self, extent: Extent, topic_id: bytes) -> ExtentRequest | None:
        """The request for an extent that a reader lacks. None if `get` has an outcome by now."""
        if self._has_outcome(extent):
            return None
        if (request := self._request_for(extent)) is None:
            self._ahead.pop(extent, None)
            request = ExtentRequest(extent, topic_id, self.now, self.now)
            self._wanted[extent] = request
            self._wake()
        request.asked_at = self.now
        return request

    def leave(self, extent: Extent, waiter: Waiter) -> None:
        """Forget a waiter. The request goes on, and serves the reader's next attempt."""
        if (request := self._request_for(extent)) is not None:
            request.waiters.pop(waiter, None)
            if not request.waiters and not request.waited and len(self._wanted) > MAX_UNAWAITED:
                self._wanted.pop(extent, None)

    def _has_outcome(self, extent: Extent) -> bool:
        return extent in self._in_use or extent in self._finished or extent in self._failed

    def _request_for(self, extent: Extent) -> ExtentRequest | None:
        return self.running.get(extent) or self._wanted.get(extent) or self._starving.get(extent)

    # -- the shell --------------------------------------------------------------------------------

    def next_request(self, concurrency: int) -> ExtentRequest | None:
        """A request to run now, and to pass to `end`. Read-ahead leaves a tenth of `concurrency` free."""
        queue = self._starving or self._wanted or self._ahead
        if not queue or len(self.running) >= concurrency - (concurrency // 10 if queue is self._ahead else 0):
            return None
        extent = next(iter(queue))
        if not self._make_room(extent.size + ENTRY_BYTES, by_force=queue is self._starving):
            return None
        self.size += extent.size + ENTRY_BYTES
        request = queue.pop(extent)
        self.running[extent] = request
        return request

    def end(self, request: ExtentRequest, outcome: V | BucketError) -> None:
        """Keep the outcome of a request, and call its waiters. The length of a value is its memory."""
        extent = request.extent
        del self.running[extent]
        self.size -= extent.size + ENTRY_BYTES
        if isinstance(outcome, BucketError):
            pause = RETRY_BAD_OBJECT_AFTER if isinstance(outcome, BAD_OBJECT) else RETRY_AFTER
            self._failed[extent] = self.now + pause, outcome
            if request.waited:  # the readers may have left before a slow failure
                self._on_failure(extent, outcome)
        else:
            self.size += len(outcome) + ENTRY_BYTES
            self._in_use[extent] = _Entry(outcome, self.now, self.now)
        for waiter, load in request.waiters.items():
            load.is_done = True
            waiter()
        self._wake()

    def tick(self, now: float) -> None:
        """Advance the time: free idle extents, forget failures, and find the requests that starve."""
        passed = now - self.now
        self.now = now
        for entries in (self._in_use, self._finished):
            while entries and next(iter(entries.values())).used_at <= now - KEPT_FOR:
                self._evict(next(iter(entries)))
        self._failed = {extent: failure for extent, failure in self._failed.items() if failure[0] > now}
        for queue in (self.running, self._starving, self._wanted, self._ahead):
            for request in tuple(queue.values()):
                if request.waiters:
                    request.asked_at = now
                    request.waited = request.waited + passed
                if queue is not self.running and request.asked_at <= now - WANTED_FOR:
                    del queue[request.extent]
                elif queue is self._wanted and (
                    request.waited >= STARVES_WAITING or request.since <= now - STARVES_ASKING
                ):
                    self._starving[request.extent] = queue.pop(request.extent)
        if self._starving or self._wanted or self._ahead:
            self._wake()

    def _make_room(self, size: int, *, by_force: bool) -> bool:
        while self.size and self.size + size > self.capacity:
            if (victim := self._victim(by_force=by_force)) is None:
                return False
            self._evict(victim)
        return True

    def _victim(self, *, by_force: bool) -> Extent | None:
        if self._finished:
            return next(iter(self._finished))
        for extent, entry in self._in_use.items():
            if not by_force:
                return extent if entry.used_at <= self.now - self._idle_after else None
            if entry.arrived_at <= self.now - MIN_STAY:
                return extent
        return None

    def _evict(self, extent: Extent) -> None:
        entry = self._finished.pop(extent, None) or self._in_use.pop(extent)
        self.size -= len(entry.value) + ENTRY_BYTES


class _ExtentLoad[V: Sized](RemoteLoad):
    def __init__(self, cache: ExtentCache[V], extent: Extent, topic_id: bytes) -> None:
        self._cache = cache
        self._extent = extent
        self._topic_id = topic_id

    def request(self) -> None:
        self._cache.want(self._extent, self._topic_id)

    def join(self, waiter: Waiter) -> None:
        if (request := self._cache.want(self._extent, self._topic_id)) is None:
            self.is_done = True
            waiter()
        else:
            request.waiters[waiter] = self

    def leave(self, waiter: Waiter) -> None:
        self._cache.leave(self._extent, waiter)
