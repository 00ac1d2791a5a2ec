"""Ends the database sessions of an attempt that is over, so that none of its statements commits later.

A database notices a lost client only when it sends a result. Until then the statement goes on, holds its
locks, and, outside `atomic()`, commits. So each session holds a lock that names the attempt which uses the
session. Whoever ends an attempt, starts its task again or fails its task looks up the holders of that lock,
and ends them. The attempt may still be alive, and `Attempt.is_intact` then tells whether it was disturbed.

Nothing like that works through a pooler, where the server's session serves other clients too, or on Galera,
where only one server knows a lock. The caller then gets a warning. A task's row has the id of each attempt's
worker, and that id tells whether the worker could mark its sessions. The ids of older releases never say so.

Each session on PostgreSQL also watches its own client. That frees its locks without waiting for a retry.
"""

import hashlib
import logging
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any
from weakref import WeakKeyDictionary

from django.db import Error, connections
from django.db.backends.signals import connection_created

_log = logging.getLogger(__name__)

_END_TIMEOUT = 60.0
_END_POLL = 0.05
"""Seconds in which a session must roll back and end, and between the checks."""
_REFUSED_TIMEOUT = 1.0
"""Seconds in which a session that this user may not end can end by itself."""
_CONNECT_TIMEOUT = 5
"""Seconds in which each of the project's databases must answer, unless its settings name another time."""
_TIMEOUT_OPTIONS = {"postgresql": ["connect_timeout"], "mysql": ["connect_timeout", "read_timeout"]}
MARKING_WORKER = "-with_locks"
"""The end of the id of a worker that marks its sessions. Release 0.19 knows such ids by these ten letters."""
_WATCH_CLIENT = (
    "select set_config('client_connection_check_interval', '250ms', false) "
    "where current_setting('client_connection_check_interval', true) = '0'"
)


def _rows(connection: Any, query: str, *parameters: object) -> list[Any]:
    """Query an open connection, unseen by the project's wrappers and counters. Raises Django's Error.

    On PostgreSQL, the connection must have no transaction. It has none afterwards, so that a task can still
    begin with SET TRANSACTION.
    """
    driver = connection.connection
    with connection.wrap_database_errors:
        try:
            with driver.cursor() as cursor:
                cursor.execute(query, parameters or None)
                return list(cursor.fetchall())
        finally:
            if connection.vendor == "postgresql" and not driver.closed:
                driver.commit()


class _AdvisoryLocks:
    """PostgreSQL's marks. All sessions of an attempt share one lock."""

    _HOLDERS = "locktype = 'advisory' and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = %s"

    def are_usable(self, connection: Any) -> bool:
        # A pooler tells the driver an id of its own.
        query = "select pg_backend_pid(), has_function_privilege('pg_advisory_lock_shared(int8)', 'execute')"
        return _rows(connection, query) == [(connection.connection.info.backend_pid, True)]

    def can_change(self, connection: Any) -> bool:
        return not connection.connection.info.transaction_status

    def take(self, connection: Any, key: int) -> object:
        _rows(connection, "select pg_advisory_lock_shared(%s)", key)
        return key

    def release(self, connection: Any, lock: object) -> bool:
        return _rows(connection, "select pg_advisory_unlock_shared(%s)", lock) == [(True,)]

    def holders(self, connection: Any, key: int) -> list[int]:
        return [pid for (pid,) in _rows(connection, f"select pid from pg_locks where {self._HOLDERS}", key)]

    def end(self, connection: Any, holder: int) -> None:
        # The role of Django's `assume_role` may not end a session, so the statement first drops that role.
        query = "select pg_terminate_backend(%s) from set_config('role', 'none', true) r where r = 'none'"
        _rows(connection, query, holder)


class _NamedLocks:
    """MySQL's marks. A lock has one holder, so each session of an attempt takes the first free number."""

    _MOST_SESSIONS = 256

    def _names(self, key: int) -> Iterator[str]:
        return (f"kraft-task-{key:x}-{number}" for number in range(self._MOST_SESSIONS))

    def are_usable(self, connection: Any) -> bool:
        # A proxy tells the driver an id of its own.
        thread_id = getattr(connection.connection, "thread_id", None)
        if thread_id is None or _rows(connection, "select connection_id()") != [(thread_id(),)]:
            return False
        return ("wsrep_on", "ON") not in _rows(connection, "show variables like 'wsrep_on'")

    def can_change(self, _connection: Any) -> bool:
        return True

    def take(self, connection: Any, key: int) -> object:
        for name in self._names(key):
            if _rows(connection, "select get_lock(%s, 0)", name) == [(1,)]:
                return name
        raise Error(f"the task has more than {self._MOST_SESSIONS} connections")

    def release(self, connection: Any, lock: object) -> bool:
        return _rows(connection, "select release_lock(%s)", lock) == [(1,)]

    def holders(self, connection: Any, key: int) -> list[int]:
        query = "select " + ", ".join(["is_used_lock(%s)"] * self._MOST_SESSIONS)
        return [holder for holder in _rows(connection, query, *self._names(key))[0] if holder is not None]

    def end(self, connection: Any, holder: int) -> None:
        _rows(connection, "kill %s", holder)


_LOCKS: dict[str, _AdvisoryLocks | _NamedLocks] = {"postgresql": _AdvisoryLocks(), "mysql": _NamedLocks()}


def _key(task_id: object, attempt: int, connection: Any) -> int:
    """The number in a mark.

    A server has one set of locks. Two aliases may name it with different users, and a copy of the database,
    as for staging, may have the same tasks.
    """
    text = f"{task_id} {attempt} {connection.alias} {connection.settings_dict['NAME']}"
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8]) >> 1


@dataclass(eq=False)
class Attempt:
    """One start of a task in this process."""

    task_id: object
    number: int
    is_abandoned: bool = False
    """Whether the stopping worker has given the task back."""
    marked: set[_Session] = field(default_factory=set)

    @property
    def is_intact(self) -> bool:
        """Whether each session has lived to give up the attempt's mark, so that nobody has ended one."""
        return not self.marked


@dataclass(eq=False)
class _Session:
    is_markable: bool
    locks: dict[Attempt, object] = field(default_factory=dict)


_RUNNING: set[Attempt] = set()
_SESSIONS: WeakKeyDictionary[Any, _Session] = WeakKeyDictionary()
"""By the driver's connection, which keeps its locks while it passes through Django's pool."""
_current: ContextVar[set[Attempt]] = ContextVar("attempts", default=_RUNNING)
"""The attempts for which the code works. A thread without a context may work for any running attempt."""


def can_mark_sessions() -> bool:
    """Whether each of the project's databases answers now, and either supports the marks or needs none."""
    return all(_with_locks(alias, lambda _: True) for alias in connections)


def watch_sessions() -> None:
    """Mark the sessions that this process opens. The caller's context is that of the worker's own queries."""
    _current.set(set())
    connection_created.connect(_watch)


def _watch(connection: Any, **_: object) -> None:
    if connection.vendor == "postgresql" and _LOCKS["postgresql"].can_change(connection):
        with suppress(Error):
            _rows(connection, _WATCH_CLIENT)
    if connection.vendor in _LOCKS and "create_cursor" not in vars(connection):
        # Django's `execute_wrappers` would miss `callproc` and `copy`.
        connection.create_cursor = partial(_marked_cursor, connection, connection.create_cursor)
    _mark_for_caller(connection)  # the project may use the driver's connection directly


def _marked_cursor(connection: Any, create: Callable[..., object], *args: object, **kwargs: object) -> object:
    _mark_for_caller(connection)
    return create(*args, **kwargs)


def _mark_for_caller(connection: Any) -> None:
    if connection.vendor not in _LOCKS or connection.connection is None:
        return
    attempts = _current.get()
    try:
        # A thread may outlive the attempt from which it has its context.
        _mark(connection, (attempts & _RUNNING or _RUNNING.copy()) if attempts else set())
    except Error as error:
        if connection.is_usable():  # otherwise the statement fails too
            _log.info(
                "a session in database %r is not marked, so a killed task's statement may still commit: %s",
                connection.alias,
                error,
            )


def _mark(connection: Any, attempts: set[Attempt]) -> None:
    """Let an open connection hold the marks of exactly these attempts."""
    locks = _LOCKS[connection.vendor]
    session = _SESSIONS.get(connection.connection)
    if (session is None and not attempts) or not locks.can_change(connection):
        return
    if session is None:
        session = _Session(locks.are_usable(connection))
        _SESSIONS[connection.connection] = session
        if not session.is_markable:
            _note_unmarkable(connection.alias)
    for attempt in session.locks.keys() - attempts:
        if locks.release(connection, session.locks[attempt]):  # the driver may have reconnected
            attempt.marked.discard(session)
        del session.locks[attempt]
    if session.is_markable:
        for attempt in attempts - session.locks.keys():
            attempt.marked.add(session)
            session.locks[attempt] = locks.take(connection, _key(attempt.task_id, attempt.number, connection))


@cache  # once for each database
def _note_unmarkable(alias: str) -> None:
    _log.info(
        "the sessions in database %r cannot be marked, as through a pooler, so a killed task's statement can "
        "commit later. Set a statement timeout, and write inside atomic()",
        alias,
    )


@contextmanager
def marking_sessions(attempt: Attempt) -> Iterator[None]:
    """Surround the project's code. Each session that the code may use gets the attempt's mark."""
    _RUNNING.add(attempt)
    token = _current.set({attempt})
    try:
        for connection in connections.all(initialized_only=True):
            _mark_for_caller(connection)
        yield
    finally:
        _current.reset(token)
        _RUNNING.discard(attempt)
        for connection in connections.all(initialized_only=True):
            if connection.vendor in _LOCKS and connection.connection is not None:
                with suppress(Error):  # Django then tests the connection before its next task
                    _mark(connection, set())


def abandon_attempts() -> None:
    """End the sessions of the attempts that a stopping worker leaves on its threads."""
    attempts = _RUNNING.copy()
    for attempt in attempts:
        attempt.is_abandoned = True
    for attempt in attempts:
        if warning := end_sessions(attempt.task_id, attempt.number):
            _log.warning("the worker leaves task %s unfinished.%s", attempt.task_id, warning)


def end_sessions(task_id: object, attempts: int, worker_ids: Sequence[str] = ()) -> str:
    """End the sessions of a task's first `attempts` attempts, and wait until those sessions are gone.

    Returns a warning, after a space, if a session may remain. Otherwise the result is empty.
    """
    are_marked = all(worker_id.endswith(MARKING_WORKER) for worker_id in worker_ids)

    def end(connection: Any) -> bool:
        keys = [_key(task_id, number, connection) for number in range(1, attempts + 1)]
        return _end_holders(connection, keys) and are_marked

    aliases = [alias for alias in connections if attempts and not _with_locks(alias, end)]
    if not aliases:
        return ""
    return (
        f" Attempt {attempts} has left no outcome, "
        f"and a statement that it has begun in database {', '.join(map(repr, aliases))} may still commit."
    )


def _with_locks(alias: str, action: Callable[[Any], bool]) -> bool:
    """The action's result on a new connection. True if there are no sessions, False if they get no marks."""
    if connections.settings[alias]["ENGINE"] == "django.db.backends.dummy":  # an empty entry of DATABASES
        return True
    # Another worker may have the driver that this process lacks, and some drivers refuse the timeouts.
    with suppress(Exception), closing(connections.create_connection(alias)) as connection:
        if connection.vendor not in _LOCKS:
            return bool(connection.vendor == "sqlite")  # SQLite runs inside the process
        _connect_directly(connection)
        return _LOCKS[connection.vendor].are_usable(connection) and action(connection)
    return False


def _connect_directly(connection: Any) -> None:
    """Connect with a timeout. Bypass Django's pool, which the worker's threads may have exhausted."""
    settings = connection.settings_dict
    timeouts = _TIMEOUT_OPTIONS[connection.vendor]
    options = {**dict.fromkeys(timeouts, _CONNECT_TIMEOUT), **settings["OPTIONS"]}
    options.pop("pool", None)
    connection.settings_dict = {**settings, "OPTIONS": options}
    connection.ensure_connection()


def _end_holders(connection: Any, keys: Sequence[int]) -> bool:
    locks = _LOCKS[connection.vendor]
    deadline = time.monotonic() + _END_TIMEOUT
    asked: set[int] = set()
    while holders := {holder for key in keys for holder in locks.holders(connection, key)}:
        if time.monotonic() > deadline:
            return False
        for holder in holders - asked:
            try:
                locks.end(connection, holder)
            except Error:
                if any(holder in locks.holders(connection, key) for key in keys):  # it has not just ended
                    deadline = min(deadline, time.monotonic() + _REFUSED_TIMEOUT)
        asked |= holders
        time.sleep(_END_POLL)
    return True
