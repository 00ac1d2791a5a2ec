"""The bootstep that joins a worker's consumer to the channel of its tasks."""

import logging
from contextlib import ExitStack
from typing import Any
from weakref import WeakSet

from celery import bootsteps, signals
from celery.app.defaults import DEFAULTS
from celery.concurrency import prefork
from celery.utils.time import maybe_iso8601, maybe_make_aware
from celery.worker import state
from kombu.common import ignore_errors
from kombu.exceptions import KombuError
from kombu.serialization import prepare_accept_content

from kraft.celery.consuming import ConsumingChannel, Lock
from kraft.celery.worker.failures import mark_as_failed
from kraft.celery.worker.gate import Gate
from kraft.celery.worker.task_errors import refusal_text, watch_failure
from kraft.sdk.forks import as_worker

_log = logging.getLogger(__name__)

_REVIEW_INTERVAL = 1.0
"""Seconds between the checks for lost locks of running tasks, and for dead letters."""
_MOST_PREFETCHED = 1000
"""Locks that a worker takes unless it has more slots: half of those that a partition has by default."""


class Step(bootsteps.StartStopStep):  # type: ignore[misc]
    """Starts after the task consumer exists and before the first delivery, for each connection."""

    name = "kraft.celery.Step"
    label = "kraft"
    requires = ("celery.worker.consumer.tasks:Tasks",)

    def include_if(self, consumer: Any) -> bool:
        """Leave the workers of other transports alone."""
        return bool(getattr(consumer.conninfo.get_transport_cls(), "driver_type", None) == "kraft")

    def create(self, consumer: Any) -> None:
        """Put the gate between the consumer and its pool."""
        self._consumer = consumer
        self._gate = Gate(consumer, self._claim, self._note_end)
        self._channel: ConsumingChannel | None = None
        self._timer: Any = None
        self._slots = 1
        self._cancelled: WeakSet[Any] = WeakSet()
        self._prefetches = not consumer.app.conf.get("worker_disable_prefetch")
        self._parked: set[int] = set()
        """The tags of the tasks that wait for their rate limit or ETA."""
        self._early: set[int] = set()
        """The tags of the running tasks that are acknowledged at their start."""
        self._until_shutdown = ExitStack()
        if not isinstance(consumer.pool, prefork.TaskPool):  # that pool sets the signals of its processes
            self._until_shutdown.enter_context(as_worker())
        _wait_for_the_cluster_without_a_limit(consumer.app.conf)
        consumer.on_task_request = self._admit
        signals.task_received.connect(self._note_arrival, sender=consumer)
        signals.task_rejected.connect(self._note_invalid, sender=consumer)
        if not self._prefetches:
            logging.getLogger("celery.worker.consumer.tasks").addFilter(_is_not_about_prefetch)

    def start(self, consumer: Any) -> None:
        """Attach to the connection's channel."""
        self._parked = set()
        self._early = set()
        self._slots = consumer.pool.num_processes or 1
        channel = consumer.task_consumer.channel
        self._channel = channel
        channel.serve(self)
        self._gate.open()
        self._timer = consumer.timer.call_repeatedly(_REVIEW_INTERVAL, self._review)

    def stop(self, consumer: Any) -> None:
        """Give back the tasks that have not begun. Other workers need not wait for the running tasks' end."""
        for request in self._gate.close():
            request.message.channel.note_waiting(request.message.delivery_tag)
        channel = self._channel
        self._channel = None
        if channel is not None:
            self._timer.cancel()
            ignore_errors(consumer, consumer.task_consumer.cancel)
            channel.give_back_waiting()

    def shutdown(self, consumer: Any) -> None:
        """Stop for good."""
        with self._until_shutdown:
            self.stop(consumer)

    # -- the channel's Worker ---------------------------------------------------------------------

    def most_locks(self) -> int | None:
        """The number of unacknowledged tasks that the worker may hold. The client's thread asks."""
        if (channel := self._channel) is None:
            return 0
        slots: int = self._consumer.controller.max_concurrency or self._slots
        if self._prefetches:
            return max(slots, _MOST_PREFETCHED)
        unlocked = sum(not channel.is_unacknowledged(tag) for tag in self._early.copy())
        return slots - unlocked + sum(map(channel.is_unacknowledged, self._parked.copy()))

    def resume(self) -> None:
        """Begin the tasks whose locks are held again."""
        self._gate.resume()

    def eta_of(self, message: Any) -> tuple[str, float] | None:
        """The id and the ETA in seconds since 1970 of a task that Celery would hold until then."""
        fields = message.headers
        try:
            if "task" not in fields:  # protocol 1
                message.accept = prepare_accept_content(self._consumer.app.conf.accept_content)
                fields = message.decode()
            if not (eta := fields.get("eta")) or fields["id"] in state.revoked:
                return None
            return str(fields["id"]), maybe_make_aware(maybe_iso8601(eta)).timestamp()
        except KombuError, AttributeError, LookupError, OverflowError, TypeError, ValueError:
            return None  # Celery reports the message

    def refusal_text(self, error: BaseException) -> str:
        """The error for the dead letter of a message that Celery rejects while it handles `error`."""
        return refusal_text(error)

    def mark_as_failed(self, message: Any, reason: str, *, may_be_marked: bool = False) -> bool:
        """Mark a dead letter's task, and return whether that has worked."""
        try:
            mark_as_failed(self._consumer, message, reason, may_be_marked=may_be_marked)
        except Exception:  # noqa: BLE001  # an error of a result backend or an errback must end no worker
            _log.exception("task %s cannot be marked as failed", message.headers.get("id"))
            return False
        return True

    # -- a task's way -----------------------------------------------------------------------------

    def _note_arrival(self, request: Any, **_: object) -> None:
        request.message.channel.note_waiting(tag := request.message.delivery_tag)
        if not self._prefetches and (request.eta or self._consumer.task_buckets.get(request.type)):
            self._parked.add(tag)
            request.message.channel.review_limit()

    def _note_invalid(self, message: Any, exc: Exception | None, **_: object) -> None:
        self.mark_as_failed(message, f"the worker has refused the message ({exc})")

    def _admit(self, request: Any) -> None:
        channel = request.message.channel
        tag = request.message.delivery_tag
        if tag in self._parked:
            self._parked.discard(tag)
            channel.review_limit()
        self._gate.admit(request, channel.rank_of(tag))

    def _claim(self, request: Any) -> Lock:
        channel = request.message.channel
        tag = request.message.delivery_tag
        if (lock := channel.lock_of(tag)) is Lock.HELD:
            channel.note_begun(tag)
            if request.task.acks_late:  # any other task is acknowledged before it can fail
                watch_failure(request)
            if not self._prefetches and not request.task.acks_late:
                self._early.add(tag)
        elif lock is Lock.LOST:
            _log.info("task %s is not started here, because it has lost its lock", request.humaninfo())
            channel.give_back(tag)
            state.reserved_requests.discard(request)
            if state.requests.get(request.id) is request:
                del state.requests[request.id]
        return Lock(lock)

    def _note_end(self, request: Any) -> None:
        if (tag := request.message.delivery_tag) in self._early:
            self._early.discard(tag)
            request.message.channel.review_limit()

    def _review(self) -> None:
        if (channel := self._channel) is None:
            return
        if self._consumer.app.conf.worker_cancel_long_running_tasks_on_connection_loss:
            for request in self._gate.running:
                if request.task.acks_late and request.time_start and request not in self._cancelled:
                    self._cancel_if_lost(request)
        self._gate.review()
        if (slots := self._consumer.pool.num_processes or 1) != self._slots or not self._prefetches:
            self._slots = slots
            channel.review_limit()
        channel.mark_dead_letters()

    def _cancel_if_lost(self, request: Any) -> None:
        channel = request.message.channel
        tag = request.message.delivery_tag
        if channel.lock_of(tag) is Lock.LOST:
            self._cancelled.add(request)
            try:
                request.cancel(self._consumer.pool)
            except NotImplementedError:
                _log.warning(
                    "task %s has lost its lock, but this pool cannot cancel tasks", request.humaninfo()
                )
            else:
                _log.warning("task %s is cancelled, because it has lost its lock", request.humaninfo())
                channel.give_back(tag)


def _wait_for_the_cluster_without_a_limit(conf: Any) -> None:
    """A running worker waits through any outage, so a starting worker does too, unless its app says no."""
    if conf.broker_connection_max_retries == DEFAULTS["broker_connection_max_retries"]:
        conf.broker_connection_max_retries = None


def _is_not_about_prefetch(record: logging.LogRecord) -> bool:
    """Celery warns that it ignores the setting on all brokers but Redis."""
    return "worker_disable_prefetch is only supported" not in str(record.msg)
