"""Ends the database sessions of a task whose process is gone.

A database notices a lost client only when it sends a result. Until then the statement goes on, holds its
locks, and, outside `atomic()`, commits. There are two remedies on PostgreSQL. Each session watches its own
client, which also works when the worker itself is killed. And a worker that ends a task's process ends that
process's sessions, before it stores the failure or lets the task run again. MySQL and MariaDB have only the
second remedy.

Nothing like that works through a pooler. The server's session serves other clients too, and a cancel request
is valid only while the task's own connection is open.

Neither remedy covers a worker on MySQL that is killed, or a worker whose machine leaves the network. So
whoever restarts or fails a task whose attempt has left no outcome warns; see `unfinished_attempt_warning`.
Another worker must not end that attempt's sessions, because the attempt may have lost only its record's lock.
The attempt would then store the broken connection as the task's failure.
"""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from datetime import datetime
from typing import Any, NamedTuple

from django.core.exceptions import ImproperlyConfigured
from django.db import Error, connections
from django.db.backends.signals import connection_created

_END_TIMEOUT, _END_POLL = 10.0, 0.01
"""Seconds in which a session must end, and between the checks."""
_WATCH_CLIENT = (
    "select set_config('client_connection_check_interval', '250ms', false) "
    "where current_setting('client_connection_check_interval', true) = '0'"
)
_SESSION = "set_config('role', 'none', true) role, pg_stat_get_activity(case role when 'none' then {} end)"
"""The session with a process id, as the user who has logged in sees it.

The role of Django's `assume_role` may neither see nor end a session. So `set_config` drops the role for this
transaction. The process id depends on that call, which therefore runs first.
"""
_IDENTIFY = f"select pid, backend_start from {_SESSION.format('pg_backend_pid()')}"
_TERMINATE = f"select pg_terminate_backend(pid) from {_SESSION.format('%s')} where backend_start = %s"


class DatabaseSession(NamedTuple):
    """A session in the database `alias`."""

    alias: str
    backend: tuple[int, datetime] | str | None
    """The session's identity, or None if it is unknown. A server's ids for sessions may be reused.

    On PostgreSQL, it is a process id and that process's start. On MySQL, it is the name of a lock that the
    session holds for life.
    """


def database_servers() -> str:
    """The quoted aliases of the databases in which a statement can outlive its process. May be empty."""
    return ", ".join(repr(alias) for alias in connections if _is_server(alias))


def _is_server(alias: str) -> bool:
    if connections.settings[alias]["ENGINE"] == "django.db.backends.dummy":  # an empty entry of DATABASES
        return False
    try:
        return bool(connections[alias].vendor != "sqlite")
    except ImproperlyConfigured:  # another worker may have the driver that this process lacks
        return True


def unfinished_attempt_warning(attempts: int) -> str:
    """A sentence, after a space, about a task that has no outcome after `attempts` starts.

    The result is empty if no statement of the task can be running.
    """
    if not attempts or not (servers := database_servers()):
        return ""
    return (
        f" Attempt {attempts} has left no outcome, "
        f"and a statement that it has begun in database {servers} may still commit."
    )


def watch_sessions(report: Callable[[DatabaseSession], None] | None = None) -> None:
    """Let each session that this process opens end with the process, and pass the session to `report`."""

    def prepare(connection: Any, **_: object) -> None:
        if connection.vendor == "postgresql":
            _first_row(connection, _WATCH_CLIENT)
        if report is not None and connection.vendor != "sqlite":  # SQLite runs inside the process
            report(DatabaseSession(connection.alias, _backend_of(connection)))

    connection_created.connect(prepare, weak=False)


def _first_row(connection: Any, query: str) -> Any:
    """Query a new connection, unseen by the project's wrappers and counters. None if the server refuses."""
    row = None
    with connection.wrap_database_errors:
        with suppress(connection.Database.Error), connection.connection.cursor() as cursor:
            cursor.execute(query)
            row = cursor.fetchone()
        connection.connection.commit()  # for AUTOCOMMIT = False
    return row


def _backend_of(connection: Any) -> tuple[int, datetime] | str | None:
    if connection.vendor == "mysql":
        return _take_lock(connection)
    if connection.vendor != "postgresql":
        return None
    pid, start = _first_row(connection, _IDENTIFY) or (None, None)
    # A pooler tells the driver an id of its own, and lends the server's process to other clients too.
    is_exclusive = pid == connection.connection.info.backend_pid
    return (pid, start) if is_exclusive and pid and start else None


def _take_lock(connection: Any) -> str | None:
    """Mark a MySQL session, unless a proxy has told the driver an id of its own."""
    thread_id = getattr(connection.connection, "thread_id", None)
    if thread_id is None or _first_row(connection, "select connection_id()") != (thread_id(),):
        return None
    name = f"kraft-task-{uuid.uuid4().hex}"
    return name if _first_row(connection, f"select get_lock('{name}', 0)") == (1,) else None


def end_sessions(sessions: Iterable[DatabaseSession]) -> list[str]:
    """End the sessions, and return the aliases of the databases in which a session may remain."""
    remaining: list[str] = []
    for session in sessions:
        if session.alias not in remaining and not _end(session):
            remaining.append(session.alias)
    return remaining


def _end(session: DatabaseSession) -> bool:
    if session.backend is None:
        return False
    deadline = time.monotonic() + _END_TIMEOUT
    with suppress(Error), closing(connections.create_connection(session.alias)) as connection:
        connection.set_autocommit(True)  # a transaction would see the same sessions each time
        with connection.cursor() as cursor:
            while time.monotonic() < deadline:
                if not _terminate(cursor, session.backend):
                    return True
                time.sleep(_END_POLL)
    return False


def _terminate(cursor: Any, backend: tuple[int, datetime] | str) -> bool:
    """Ask the server to end a session. Returns whether the session was still there."""
    if not isinstance(backend, str):
        cursor.execute(_TERMINATE, backend)
        return cursor.fetchone() is not None
    cursor.execute("select is_used_lock(%s)", [backend])
    (holder,) = cursor.fetchone()
    if holder is not None:
        with suppress(Error):  # the session may have ended meanwhile; the next look tells
            cursor.execute("kill %s", [holder])
    return holder is not None
