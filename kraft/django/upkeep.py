"""A worker's periodic jobs: sends unsent tasks, looks for lost tasks, and deletes old results."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial

from django.utils import timezone

from kraft.django.database import in_database
from kraft.django.flags import WorkerOptions
from kraft.django.losses import LossCheck, due_tasks
from kraft.django.models import READY, StoredTask, stored_tasks
from kraft.django.options import BackendOptions
from kraft.django.pruning import delete_batch, old_results
from kraft.django.resending import mark_for_resending
from kraft.django.sending import after_sending, end_sending, send
from kraft.sdk.outages import OutageLog
from kraft.sdk.queues.feed import cancel
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)

_BATCH = 100
"""Unsent tasks that a worker sends at once."""


class Upkeep:
    """The jobs for the queues of one worker."""

    def __init__(self, runtime: ClientRuntime, backend: BackendOptions, options: WorkerOptions) -> None:
        self._runtime = runtime
        self._backend = backend
        self._options = options
        self._background: dict[str, asyncio.Task[None]] = {}
        self._outages: dict[str, OutageLog] = {}

    async def run(self) -> None:
        """Run the jobs every `check_interval` seconds, until a cancellation."""
        try:
            while True:
                await self._attempt("send the unsent tasks", self.send_missing_records)
                await self._attempt("look for lost tasks", self._start_loss_checks)
                if self._options.prune_days is not None:
                    self._in_background("delete old results", partial(self._prune, self._options.prune_days))
                await asyncio.sleep(self._options.check_interval)
        finally:
            await asyncio.gather(*map(cancel, self._background.values()))

    async def send_missing_records(self) -> None:
        """Send the tasks that their senders could not send, and those of a former cluster or topic."""
        await mark_for_resending(self._runtime, self._backend, self._options.queues)
        while rows := await in_database(self._take_unsent):
            sendings = (send(self._runtime, self._backend, row) for row in rows)
            failures = await asyncio.gather(*sendings, return_exceptions=True)
            sent = [row for row, failure in zip(rows, failures, strict=True) if failure is None]
            await in_database(partial(end_sending, sent, None))
            if failure := next(filter(None, failures), None):
                await in_database(
                    partial(end_sending, [row for row in rows if row not in sent], timezone.now())
                )
                raise failure
            _log.info("the worker has sent %d tasks on behalf of their senders", len(sent))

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

    async def _start_loss_checks(self) -> None:
        """Each queue and priority has a check of its own, so that a backlog holds up no other check."""
        rows = due_tasks(self._backend.alias).filter(queue_name__in=self._options.queues)
        pairs = await in_database(lambda: list(rows.values_list("queue_name", "priority").distinct()))
        for queue, priority in pairs:
            check = LossCheck(self._runtime, self._backend, queue, priority, self._options.check_interval)
            self._in_background(f"look for lost tasks of queue {queue} with priority {priority}", check.run)

    async def _prune(self, days: float) -> None:
        old = old_results(days).filter(backend=self._backend.alias, queue_name__in=self._options.queues)
        while await in_database(partial(delete_batch, old)):
            pass

    def _in_background(self, purpose: str, job: Callable[[], Awaitable[None]]) -> None:
        """Start a job, unless its previous run is still under way."""
        if purpose not in self._background or self._background[purpose].done():
            self._background[purpose] = asyncio.create_task(self._attempt(purpose, job))

    async def _attempt(self, purpose: str, job: Callable[[], Awaitable[None]]) -> None:
        outage = self._outages.setdefault(
            purpose, OutageLog(_log, f"the worker cannot {purpose} now", f"the worker can {purpose} again")
        )
        try:
            await job()
        except Exception as error:  # noqa: BLE001 - of the cluster or any database; the next round tries again
            outage.failed(error)
        else:
            outage.succeeded()
