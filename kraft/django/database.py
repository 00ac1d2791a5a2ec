"""A worker's use of the database: waits through outages, and keeps tasks' connections and its own apart."""

import asyncio
import gc
import logging
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from django.db import InterfaceError, InternalError, OperationalError, connections

from kraft.sdk.flows.failure_policy import doubled
from kraft.sdk.outages import OutageLog
from kraft.system.forks import at_fork

_log = logging.getLogger(__name__)


OUTAGE_ERRORS = (OperationalError, InterfaceError, InternalError)
"""PostgreSQL's refusal to write, as during a failover, is an InternalError."""
_FIRST_PAUSE = 0.1
_LONGEST_PAUSE = 5.0
"""Seconds between the tries of a statement while the database is away."""
_POSTGRESQL_IN_TRANSACTION = (1, 2, 3)
"""libpq's transaction states ACTIVE, INTRANS and INERROR."""

_outage = OutageLog(_log, "the worker waits for the database", "the database is available again")
_INHERITED: list[object] = []
"""Kept forever in a forked child: a driver's finalizer might end the parent's session."""


async def in_database[T](statements: Callable[[], T]) -> T:
    """Run the ORM's calls on a thread, and keep no connection."""

    def run() -> T:
        try:
            return statements()
        finally:
            connections.close_all()

    return await asyncio.to_thread(run)


def patiently[T](statements: Callable[[], T], give_up: threading.Event) -> T:
    """Repeat the statements through an outage. Raises one of OUTAGE_ERRORS once `give_up` is set.

    The first failure is not logged: a connection may have broken while the database is fine.
    """
    failures = 0
    while True:
        try:
            result = statements()
        except OUTAGE_ERRORS as error:
            failures += 1
            if failures > 1:
                _outage.failed(error)
            for connection in connections.all(initialized_only=True):
                _discard(connection)
            if give_up.wait(min(doubled(_FIRST_PAUSE, failures), _LONGEST_PAUSE)):
                raise
        else:
            if failures > 1:
                _outage.succeeded()
            return result


def has_open_atomic(error: BaseException | None = None) -> bool:
    """Let the `atomic` blocks of a task's unfinished generators end, and tell whether a block remains.

    A garbage cycle, or the traceback of the task's `error`, may keep such a generator alive. Its block would
    then end at any later time, and roll back whichever transaction its thread has at that time.
    """
    if not _is_in_atomic():
        return False
    errors = [error]
    seen = set()
    while errors:
        current = errors.pop()
        if current is not None and id(current) not in seen:
            seen.add(id(current))
            traceback.clear_frames(current.__traceback__)
            errors += [current.__cause__, current.__context__]
            if isinstance(current, BaseExceptionGroup):
                errors += current.exceptions
    gc.collect()
    return _is_in_atomic()


def _is_in_atomic() -> bool:
    return any(connection.in_atomic_block for connection in connections.all(initialized_only=True))


def reset_connections() -> None:
    """Leave this thread only healthy connections without a transaction. An open transaction rolls back."""
    for connection in connections.all(initialized_only=True):
        if connection.in_atomic_block or _has_transaction(connection):
            _log.warning(
                "a task has left a transaction open in database %r, which rolls back", connection.alias
            )
            _discard(connection)
        else:
            connection.close_if_unusable_or_obsolete()


def _has_transaction(connection: Any) -> bool:
    """Whether the database has a transaction. Django knows nothing of a BEGIN in raw SQL."""
    if (driver := connection.connection) is not None and connection.vendor == "mysql":
        return bool(connection.settings_dict["AUTOCOMMIT"]) and _keeps_savepoints(connection)
    status = getattr(getattr(driver, "info", None), "transaction_status", None)
    return status in _POSTGRESQL_IN_TRANSACTION or getattr(driver, "in_transaction", False)


def _keeps_savepoints(connection: Any) -> bool:
    """Neither mysqlclient nor MySQL shows the state, but only a transaction keeps a savepoint."""
    with suppress(connection.Database.Error), connection.connection.cursor() as cursor:
        cursor.execute("savepoint kraft_probe")
        cursor.execute("release savepoint kraft_probe")
        return True
    return False


def _discard(connection: Any) -> None:
    """Close a connection, and replace its wrapper if Django would not open that wrapper again."""
    try:
        connection.close()
    finally:
        if connection.in_atomic_block:
            del connections[connection.alias]


def separate_forked_children() -> None:
    """Let each child that this process forks open database connections of its own."""
    at_fork(after_in_child=_forget_connections)


def _forget_connections() -> None:
    for connection in connections.all(initialized_only=True):
        pools = getattr(connection, "_connection_pools", {})  # shared by all threads
        _INHERITED.extend([connection, *pools.values()])
        pools.clear()
        del connections[connection.alias]
