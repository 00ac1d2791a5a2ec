"""Replaces the broken database connections of handlers that use Django's ORM.

Django keeps a connection for each thread, and replaces a broken one only between requests. A handler's thread
serves no requests, so after one restart of the database, each later record would fail.

Django's own `close_old_connections` would by default connect anew for each record. Here a connection stays
until there is a reason for doubt. A database error in one thread is such a reason for all threads: otherwise
a record could spend each of its retries on another thread's broken connection.

The module never imports Django, and does nothing in a program without it.
"""

import asyncio
import math
import sys
import threading
import time
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from kraft.sdk.reading.holders import WAITING_THREAD

_TRUSTED_IDLE = 1.0
"""Seconds without a call after which a connection is tested before its next use."""


class _LastCall(threading.local):
    began_at = -math.inf
    ended_at = -math.inf


class _LastError:
    at = -math.inf


_last_call = _LastCall()
_last_error = _LastError()


def _uses_orm() -> bool:
    """Whether Django has loaded a database backend."""
    return "django.db.backends.base.base" in sys.modules and sys.modules["django.conf"].settings.configured


def _open_connections() -> list[Any]:
    """This thread's connections, except those that the application keeps inside a transaction."""
    if not _uses_orm():
        return []
    selection = {"initialized_only": True} if sys.modules["django"].VERSION >= (4, 1) else {}
    known = sys.modules["django.db"].connections.all(**selection)
    return [
        connection
        for connection in known
        if connection.connection is not None
        and (connection.autocommit or connection.errors_occurred)
        and not connection.in_atomic_block
    ]


def _close(connection: Any) -> None:
    with suppress(sys.modules["django.db"].Error):
        connection.close()


def _close_failed() -> None:
    for connection in _open_connections():
        if connection.errors_occurred:  # Django does not count a violated constraint or invalid data
            _last_error.at = time.monotonic()
            _close(connection)


@contextmanager
def usable_connections() -> Iterator[None]:
    """Surround a call of the application's function, on the thread that makes the call."""
    now = time.monotonic()
    follows_error = _last_error.at >= _last_call.began_at
    was_idle = now > _last_call.ended_at + _TRUSTED_IDLE
    _last_call.began_at = now
    if follows_error or was_idle:
        for connection in _open_connections():
            if follows_error or not connection.is_usable():
                _close(connection)
    try:
        yield
    finally:
        _close_failed()
        _last_call.ended_at = time.monotonic()


def with_usable_connections[T](call: Awaitable[T]) -> Awaitable[T]:
    """Wrap the call of an async handler. Without Django, this module stays out of its tracebacks."""
    return _cleaning_up(call) if "django" in sys.modules else call


async def _cleaning_up[T](call: Awaitable[T]) -> T:
    """After a failure, clean up the thread on which the async ORM runs."""
    try:
        return await call
    except Exception:
        if _uses_orm() and _has_orm_thread():
            await sys.modules["asgiref.sync"].sync_to_async(_close_failed)()
        raise


def _has_orm_thread() -> bool:
    """Neither a simulation nor the private event loop of `kraft.sync` runs the async ORM."""
    is_simulated = getattr(asyncio.get_running_loop(), "virtual_time", False)
    return "asgiref.sync" in sys.modules and not is_simulated and WAITING_THREAD.get() is None
