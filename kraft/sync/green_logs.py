"""Under gevent, lets the application's greenlets write the log records of a client's threads.

A log handler's lock is a gevent lock. If a greenlet waits for such a lock while another thread holds the
lock, the greenlet may never wake. A handler's sockets also belong to one thread.
"""

import contextvars
import logging
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

import gevent

from kraft.sync.threads import unpatched

_MOST_WAITING = 10_000
"""Log records that wait for a greenlet. The oldest record gives way."""

_OF_THREAD = unpatched("_thread", "_local")()


class LogRelay:
    """Carries log records to the thread that has made the relay."""

    def __init__(self) -> None:
        self._hub = gevent.get_hub()
        self._waiting: deque[Callable[[], None]] = deque(maxlen=_MOST_WAITING)
        self._is_scheduled = False
        # A logger's own filter would miss the loggers of asyncio, of serializers, and of later imports.
        # `Logger` inherits this method, so nothing is replaced, and no other patch of logging is saved.
        logging.Logger.filter = _divert  # type: ignore[method-assign, assignment]

    def serve_this_thread(self) -> None:
        """Carry the current thread's log records from now on, of all loggers."""
        _OF_THREAD.relay = self

    def carry(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        """Let a greenlet handle the record, in the caller's context."""
        self._waiting.append(partial(contextvars.copy_context().run, _write, logger, record))
        if not self._is_scheduled:
            self._is_scheduled = True
            self._hub.loop.run_callback_threadsafe(gevent.spawn, self.write)

    def write(self) -> None:
        """Handle the waiting records. Only for greenlets."""
        self._is_scheduled = False
        while self._waiting:
            self._waiting.popleft()()


def _divert(self: logging.Logger, record: logging.LogRecord) -> Any:
    if (relay := getattr(_OF_THREAD, "relay", None)) is None:
        return logging.Filterer.filter(self, record)
    relay.carry(self, record)
    return False


def _write(logger: logging.Logger, record: logging.LogRecord) -> None:
    """The rest of `Logger.handle`. A filter may return another record."""
    if verdict := logger.filter(record):
        logger.callHandlers(verdict if isinstance(verdict, logging.LogRecord) else record)
