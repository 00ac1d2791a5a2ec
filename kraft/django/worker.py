"""The process of `kraft_worker`: takes tasks, sends unsent tasks, and looks for lost tasks."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Literal, NamedTuple

from django.utils import timezone
from django.utils.crypto import get_random_string

from kraft.django.losses import LossCheck, due_tasks, in_database
from kraft.django.models import READY, StoredTask, stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.running import TaskRunner
from kraft.django.sending import Ticket, after_sending, end_sending, ensure_topic, send
from kraft.sdk.client import Client
from kraft.sdk.queues.feed import cancel
from kraft.sdk.queues.options import QueueOptions
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_BATCH = 100
"""Unsent tasks that a worker sends at once."""


class WorkerOptions(NamedTuple):
    """The flags of `kraft_worker`. Times are seconds."""

    queues: Sequence[str]
    order: Literal["in_turn", "strict"]
    concurrency: int
    drain_timeout: float
    check_interval: float
    until_end: bool


class Worker:
    """One member of the backend's share group."""

    def __init__(self, backend: BackendOptions, options: WorkerOptions) -> None:
        self.id = f"{socket.gethostname()[:40]}-{os.getpid()}-{get_random_string(6)}"
        self._backend = backend
        self._options = options
        self._runtime = ClientRuntime(backend.settings)
        self._runner = TaskRunner(backend, self.id, options.check_interval)
        self._checks: dict[tuple[str, int], asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Work until SIGTERM or SIGINT. A second signal gives the running tasks back, and cancels."""
        options, main, loop = self._options, asyncio.current_task(), asyncio.get_running_loop()
        assert main is not None

        def stop() -> None:
            if self._runner.is_stopping.is_set():
                main.cancel()
            else:
                _log.info("worker %s stops after its running tasks", self.id)
                self._runner.is_stopping.set()
                queue.stop()

        async with Client(self._runtime) as k:
            names = [await ensure_topic(self._runtime, self._backend, each) for each in options.queues]
            topics = [k.topic(each, value=Ticket) for each in names]
            keywords = self._backend.group | QueueOptions(
                order=options.order, drain_timeout_ms=round(options.drain_timeout * 1000)
            )
            async with k.queue(topics, self._backend.namespace, **keywords) as queue:
                for number in (signal.SIGTERM, signal.SIGINT):
                    loop.add_signal_handler(number, stop)
                _log.info("worker %s is ready for %s, order=%s", self.id, ", ".join(names), keywords["order"])
                if options.until_end:
                    await self._send_unsent()
                mending = asyncio.create_task(self._mend())
                try:
                    await queue.handle(
                        self._runner.run, concurrency=options.concurrency, until_end=options.until_end
                    )
                finally:
                    await asyncio.gather(*map(cancel, [mending, *self._checks.values()]))

    async def _mend(self) -> None:
        while True:
            await _logging_failure("send the unsent tasks", self._send_unsent)
            await _logging_failure("look for lost tasks", self._start_checks)
            await asyncio.sleep(self._options.check_interval)

    async def _send_unsent(self) -> None:
        while rows := await in_database(self._take_unsent):
            sendings = (send(self._runtime, self._backend, each) for each in rows)
            failures = await asyncio.gather(*sendings, return_exceptions=True)
            sent = [row for row, failure in zip(rows, failures, strict=True) if failure is None]
            await in_database(partial(end_sending, sent, None))
            if failure := next(filter(None, failures), None):
                raise failure
            _log.info("worker %s has sent %d tasks in place of their senders", self.id, len(sent))

    def _take_unsent(self) -> list[StoredTask]:
        """Each row goes to one worker, for the time of a sending."""
        unsent = stored_tasks().filter(
            backend=self._backend.alias,
            queue_name__in=self._options.queues,
            status=READY,
            send_at__lte=timezone.now(),
        )
        rows = unsent.order_by("send_at").only("task_path", "queue_name", "priority", "run_after")[:_BATCH]
        until = after_sending(self._backend)
        for row in rows:
            row.send_at = until
        return [row for row in rows if unsent.filter(pk=row.pk).update(send_at=until)]

    async def _start_checks(self) -> None:
        """Each queue and priority has a check of its own, so that a backlog holds up no other check."""
        rows = due_tasks(self._backend.alias).filter(queue_name__in=self._options.queues)
        for key in await in_database(lambda: list(rows.values_list("queue_name", "priority").distinct())):
            if key not in self._checks or self._checks[key].done():
                check = LossCheck(self._runtime, self._backend, key[0], key[1], self._options.check_interval)
                self._checks[key] = asyncio.create_task(_logging_failure("look for lost tasks", check.run))


async def _logging_failure(purpose: str, work: Callable[[], Awaitable[None]]) -> None:
    try:
        await work()
    except Exception as error:  # noqa: BLE001 - of the cluster or any database; the next round tries again
        _log.warning("the worker cannot %s now: %r", purpose, error)
