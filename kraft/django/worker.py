"""The process of `kraft_worker`: waits for the database and the cluster, takes tasks, and stops."""

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import Any

from django.core.management import CommandError
from django.db import DatabaseError, connections
from django.utils.crypto import get_random_string

from kafkawire.errors import KafkaError
from kraft.client.retries import RESTARTS, Backoff
from kraft.django.calling import in_this_thread
from kraft.django.database import OUTAGE_ERRORS, in_database
from kraft.django.flags import WorkerOptions
from kraft.django.models import stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.processes import TaskProcesses
from kraft.django.running import TaskRunner
from kraft.django.sending import Ticket, destination, ensure_topic
from kraft.django.sessions import MARKING_WORKER, abandon_attempts, can_mark_sessions
from kraft.django.upkeep import Upkeep
from kraft.sdk.client import Client
from kraft.sdk.outages import OutageLog
from kraft.sdk.queues.feed import cancel
from kraft.sdk.queues.options import QueueOptions
from kraft.sdk.queues.queue import Queue
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)


class Worker:
    """One member of the backend's share group."""

    def __init__(self, backend: BackendOptions, options: WorkerOptions) -> None:
        self._backend = backend
        self._options = options
        self._runtime = ClientRuntime(backend.settings)
        self._upkeep = Upkeep(self._runtime, backend, options)
        self._processes = None if options.processes is None else TaskProcesses(options.processes)
        prepared = in_this_thread if self._processes is None else self._processes.prepared
        destination_of = partial(destination, self._runtime)
        first_id = _new_id(marks_sessions=False)
        self._runner = TaskRunner(backend, options, first_id, prepared, destination_of, self._stop_at_limit)
        self._starting: asyncio.Task[Queue[Any, Ticket]] | None = None
        self._queue: Queue[Any, Ticket] | None = None
        self._has_signal = False
        self._has_new_code = False

    @property
    def id(self) -> str:
        """The name in the tasks' `worker_ids`. It is final once the worker has reached its databases."""
        return self._runner.worker_id

    @property
    def wants_restart(self) -> bool:
        """Whether only `stop_for_restart` has ended `run`."""
        return self._has_new_code and not self._has_signal

    @property
    def has_abandoned_tasks(self) -> bool:
        """After `run`: whether a task still runs in this process."""
        return self._processes is None and bool(self._runner.busy_threads)

    async def run(self) -> None:
        """Work until SIGTERM or SIGINT. A second signal gives the running tasks back, and cancels."""
        main = asyncio.current_task()
        loop = asyncio.get_running_loop()
        assert main is not None
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._obey_signal, main)
        async with AsyncExitStack() as opened:
            if self._processes is None:
                opened.push_async_callback(in_database, abandon_attempts)
            else:
                opened.callback(self._processes.close)
            opened.push_async_callback(self._runtime.close, failing=True)
            self._starting = asyncio.create_task(self._start())
            opened.push_async_callback(cancel, self._starting)
            await asyncio.wait([self._starting])
            if self._starting.cancelled():
                return
            self._queue = self._starting.result()
            if self._runner.is_stopping.is_set():
                return
            opened.push_async_callback(cancel, asyncio.create_task(self._upkeep.run()))
            await self._queue.handle(
                self._runner.run, concurrency=self._options.concurrency, until_end=self._options.until_end
            )

    def stop_for_restart(self) -> None:
        """Stop after the running tasks, because the code has changed. Any thread may call this."""
        self._has_new_code = True
        self._stop("")

    def _stop_at_limit(self) -> None:
        self._stop(f", because it has started {self._options.max_tasks} tasks")

    def _obey_signal(self, main: asyncio.Task[None]) -> None:
        if self._has_signal:
            main.cancel()
        else:
            self._has_signal = True
            self._stop("")

    def _stop(self, reason: str) -> None:
        """Any thread may call this."""
        _log.info("worker %s stops after its running tasks%s", self.id, reason)
        self._runner.is_stopping.set()
        if self._queue is not None:
            self._queue.stop()
        elif self._starting is not None:
            with suppress(RuntimeError):  # the loop is closed
                self._starting.get_loop().call_soon_threadsafe(self._starting.cancel)

    async def _start(self) -> Queue[Any, Ticket]:
        await _outlast("the database", partial(in_database, _check_table))
        self._runner.worker_id = _new_id(marks_sessions=await in_database(can_mark_sessions))
        queue = await _outlast("the cluster", self._open_queue)
        if self._options.until_end:
            await _outlast("the sending of unsent tasks", self._upkeep.send_missing_records)
        return queue

    async def _open_queue(self) -> Queue[Any, Ticket]:
        options = self._options
        k = await Client(self._runtime)
        names = [await ensure_topic(self._runtime, self._backend, queue) for queue in options.queues]
        keywords = self._backend.group | QueueOptions(
            order=options.order, drain_timeout_ms=round(options.drain_timeout * 1000)
        )
        topics = [k.topic(name, value=Ticket) for name in names]
        queue = await k.queue(topics, self._backend.namespace, **keywords).open()
        _log.info("worker %s is ready for %s, order=%s", self.id, ", ".join(names), options.order)
        return queue


def _new_id(*, marks_sessions: bool) -> str:
    """An id of at most 64 characters, as Django demands."""
    marker = MARKING_WORKER if marks_sessions else ""
    return f"{socket.gethostname()[:38]}-{os.getpid()}-{get_random_string(6)}{marker}"


def _check_table() -> None:
    """Raise one of OUTAGE_ERRORS if the database is away, and CommandError if it lacks the table."""
    rows = stored_tasks()
    connection = connections[rows.db]
    connection.ensure_connection()
    try:
        rows.values_list("sent_to").first()
    except DatabaseError as error:
        is_locked = "is locked" in str(error)  # SQLite has one class for this and for a missing table
        if is_locked or (connection.vendor != "sqlite" and not connection.is_usable()):
            raise
        reason = str(error).splitlines()[0]
        raise CommandError(f"Cannot read the table of tasks: {reason}. Has `migrate` run?") from None


async def _outlast[T](subject: str, attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat a step of the start through an outage. A refusal, such as a denied login, is raised."""
    backoff = Backoff(RESTARTS)
    outage = OutageLog(_log, f"the worker waits for {subject}", f"the wait for {subject} has ended")
    while True:
        try:
            result = await attempt()
        except (KafkaError, TimeoutError, *OUTAGE_ERRORS) as error:
            if isinstance(error, KafkaError) and not error.code.retriable:
                raise
            outage.failed(error)
            await backoff.pause()
        else:
            outage.succeeded()
            return result
