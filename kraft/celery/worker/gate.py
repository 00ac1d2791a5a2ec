"""Holds a worker's prefetched tasks until its pool has a free slot.

Each pool has a waiting line of its own, from which a task cannot be taken back. The gate keeps those lines
empty. The lock of a task is therefore checked at the task's start, and an urgent task passes the others.
"""

import heapq
import threading
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any

from celery.exceptions import TaskRevokedError
from celery.worker import state

from kraft.celery.consuming import Lock


class Gate:
    """Takes Celery's requests from any thread.

    `claim` returns the state of a request's lock, and only a request with a held lock begins. `on_end` gets
    each request that has begun and ended.
    """

    def __init__(self, consumer: Any, claim: Callable[[Any], Lock], on_end: Callable[[Any], object]) -> None:
        self._pool = consumer.pool
        self._has_hub = consumer.hub is not None
        self._claim = claim
        self._on_end = on_end
        self._lock = threading.RLock()  # Celery's signal handlers stop the pool
        self._waiting: list[tuple[int, int, Any]] = []
        self._in_doubt: list[tuple[int, int, Any]] = []
        self._arrivals = count()
        self._running: dict[Any, Any] = {}
        """The pool's handle of each request that has a slot."""
        self._is_open = False

    @property
    def running(self) -> list[Any]:
        """The requests that have a slot."""
        return list(self._running)

    def open(self) -> None:
        """Let requests pass."""
        self._is_open = True

    def close(self) -> list[Any]:
        """Drop the waiting requests, and return those that have a slot but will not begin.

        Each other request with a slot runs to its outcome. No request is claimed after this call.
        """
        with self._lock:
            self._is_open = False
            self._waiting = []
            self._in_doubt = []
        return [request for request, handle in list(self._running.items()) if self._recall(handle)]

    def _recall(self, handle: Any) -> bool:
        """Take a task back from the pool, and return whether that was still possible.

        Before a consumer stops, prefork forgets each job whose start no process has reported yet. A job that
        is in a process's pipe runs all the same, and would never be acknowledged.
        """
        if self._is_prefork(handle):
            if handle._write_to is None:
                handle.discard()
                return True
            if not handle.ready():
                handle._cache[handle._job] = handle
        return hasattr(handle, "f") and bool(handle.f.cancel())

    def _is_prefork(self, handle: Any) -> bool:
        return self._has_hub and hasattr(handle, "_error_callback")

    def admit(self, request: Any, rank: int) -> None:
        """Begin a request when its turn has come. The lowest rank comes first."""
        with self._lock:
            if self._is_open:
                heapq.heappush(self._waiting, (rank, next(self._arrivals), request))
        self._fill_slots()

    def review(self) -> None:
        """Notice what the pool does not report: more slots, a dead process, and discarded requests."""
        for request, handle in list(self._running.items()):
            if request not in state.reserved_requests or getattr(handle, "_worker_lost", None):
                self._free_slot(request)
        self.resume()

    def resume(self) -> None:
        """Look again at the requests whose locks were in doubt."""
        with self._lock:
            while self._in_doubt:
                heapq.heappush(self._waiting, self._in_doubt.pop())
        self._fill_slots()

    def _fill_slots(self) -> None:
        while (request := self._next_request()) is not None:
            is_running = False
            try:
                handle = request.execute_using_pool(self._pool)
                self._running[request] = handle
                is_running = self._watch(handle, partial(self._end, request))
            except TaskRevokedError:
                pass
            finally:
                if not is_running:
                    self._free_slot(request)

    def _next_request(self) -> Any:
        with self._lock:
            # An exit code of 0 also means a stop.
            is_stopping = any(
                type(flag) is int or flag for flag in (state.should_stop, state.should_terminate)
            )
            while self._waiting and not is_stopping and self._has_free_slot():
                entry = heapq.heappop(self._waiting)
                if (lock := self._claim(request := entry[2])) is Lock.HELD:
                    self._running[request] = None
                    return request
                if lock is Lock.IN_DOUBT:
                    self._in_doubt.append(entry)
            return None

    def _has_free_slot(self) -> bool:
        slots = self._pool.num_processes
        return slots is None or len(self._running) < slots

    def _watch(self, handle: Any, on_end: Callable[..., None]) -> bool:
        """Arrange the call of `on_end`. False if the task has ended, or if the pool keeps its own line."""
        if self._is_prefork(handle):  # its callbacks run in this thread
            handle._callback = partial(_call_both, handle._callback, on_end)
            handle._error_callback = partial(_call_both, handle._error_callback, on_end)
        elif hasattr(handle, "f") and not handle.f.done():  # threads
            handle.f.add_done_callback(on_end)
        elif hasattr(handle, "rawlink"):  # gevent
            handle.link(on_end)
        else:
            return False
        return True

    def _end(self, request: Any, *_: object) -> None:
        self._free_slot(request)
        self._fill_slots()

    def _free_slot(self, request: Any) -> None:
        self._running.pop(request, None)
        self._on_end(request)


def _call_both(first: Callable[[object], object], second: Callable[[], object], result: object) -> None:
    try:
        first(result)
    finally:
        second()
