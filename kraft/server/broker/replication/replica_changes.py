"""Applies metadata images to this broker's replicas without blocking the event loop.

1. The image's changes are queued at once.
2. Open replicas change their roles on the event loop, a turn at a time.
3. The other logs are created, or opened in threads. Their replicas then start.

The image is published after the first turn, and new partitions once their logs are open. A request for a
replica with a pending change applies that change first (see `Replicas`).
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from math import inf
from typing import Any, Final

from kafkawire.aliases import TopicIdPartition
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.metadata.visible_metadata import without_unopened
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.budgets import DEADLINES_PER_STEP
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.runner import StepPolicy, run_steps
from kraft.server.stepping.scheduler import Lane
from kraft.server.system.long_lived import building_long_lived
from kraft.server.system.loop_watch import LONG_STALL
from kraft.server.system.stall_grace import StallGrace
from logstore.steps import BlockingCall
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.replicas import Replicas

TRUST_DISK: Final = 0.25
"""Seconds for which a disk that responded in a thread is trusted on the event loop."""
SLOW_DISK: Final = 0.05
"""Seconds of one step on the event loop that end the trust."""
MANY_LOGS: Final = 1000
SKIPPED_CHECK: Final = 0.1
"""Seconds by which the next check of the deadlines comes later, for every CHECKED_AT_ONCE partitions."""
CHECKED_AT_ONCE: Final = 500
"""Partitions with running deadlines whose checks take up to a tenth of SKIPPED_CHECK."""
MOST_SKIPPED_CHECKS: Final = 20
PUBLISH_INTERVAL: Final = 0.1
"""Seconds between publications of newly opened topics."""
PUBLISH_SHARE: Final = 0.05
"""The largest share of time that publishing may take.

With thousands of topics, publishing costs milliseconds, and much more on a busy processor.
"""


class _Opening(StepPolicy):
    """Opens new and summarized logs on the event loop while the disk is fast, and all others in a thread.

    A thread would release the GIL at each small system call, and regain it only when the loop is idle. So
    after one call in a thread has shown that the disk answers, short calls run on the loop for TRUST_DISK
    seconds. One slow call sends the next one to a thread again.
    """

    def __init__(self, clock: Clock, after_group: Callable[[], None]) -> None:
        self._now = clock.monotonic
        self._lane = Lane(WorkClass.CONTROL, clock.monotonic)
        self._after_group = after_group
        self._trusted_until = -inf

    async def pause(self) -> None:
        self._after_group()

    async def call(self, step: BlockingCall[Any]) -> None:
        if step.is_short and self._now() < self._trusted_until:
            began = self._now()
            step()
            if self._now() - began > SLOW_DISK:
                self._trusted_until = -inf
            await self._lane.next_turn()
        else:
            await super().call(step)
            self._trusted_until = self._now() + TRUST_DISK


class ReplicaChanges(Part):
    """Applies images. Calls `roles_changed`, then passes each publishable image to `publish`."""

    runs_from = Stage.STARTED

    def __init__(
        self,
        replicas: Replicas,
        clock: Clock,
        publish: Callable[[MetadataImage], None],
        roles_changed: Callable[[], None],
    ) -> None:
        self._replicas = replicas
        self._clock = clock
        self._publish = publish
        self._roles_changed = roles_changed
        self._image = EMPTY_IMAGE
        self._published = EMPTY_IMAGE
        """The image that clients see. It lacks the new partitions whose logs are not open yet."""
        self._complete = EMPTY_IMAGE
        """The last image of which all logs were open."""
        self._next_publish_at = 0.0
        self._stall_grace = StallGrace()
        self._ticked_at = self._clock.monotonic()
        self._checks_as_of = self._ticked_at
        self._lane = Lane(WorkClass.CONTROL, self._clock.monotonic)
        self._roles_pending = asyncio.Event()
        self._deadlines_due = asyncio.Event()
        self._unopened = asyncio.Event()
        self._events = Events("broker")

    def note_late_role(self) -> None:
        """Tell the parts, in the next pass, that a replica has taken a role for which it had to wait."""
        self._roles_pending.set()

    def metadata_received(self, image: MetadataImage) -> None:
        """Start applying an image. Small changes complete at once. Raises StorageError."""
        self._image = image
        changed = self._replicas.begin(image, self._clock.monotonic())
        if changed:
            self._events.info("partitions.changed", offset=image.offset, **changed)
        if self._lane.run_now(self._change_roles):
            self._roles_pending.set()
        if self._replicas.has_unopened_logs:
            self._unopened.set()
        self._publish_and_reschedule()

    def take_offline(self, keys: Iterable[TopicIdPartition]) -> None:
        """Stop the replicas of a failed log directory, in the next pass of the event loop."""
        self._replicas.take_offline(keys)
        self._roles_pending.set()

    async def run(self) -> None:
        """Apply the remaining changes, until cancelled. Raises StorageError."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._change_remaining_roles())
            group.create_task(self._open_logs())
            group.create_task(self._check_deadlines())

    def open_postponed(self) -> None:
        """Try again to create the logs for which no disk had room."""
        self._replicas.resume_postponed()
        self._unopened.set()

    def tick(self, now: float) -> None:
        """Trigger a check of the partitions' deadlines, unless a stall may have left fetches unread."""
        previous = self._ticked_at
        self._ticked_at = now
        due = previous if now - previous >= LONG_STALL else now
        if self._stall_grace.postpones(due, now):
            return
        if self._replicas.outbox.awake:
            self._checks_as_of = now  # a stall may come before the task runs
            self._deadlines_due.set()
        else:
            self._replicas.tick(now)  # an idle broker saves the task's wake-up

    async def _check_deadlines(self) -> None:
        while True:
            await self._deadlines_due.wait()
            skipped = min(len(self._replicas.outbox.awake) // CHECKED_AT_ONCE, MOST_SKIPPED_CHECKS)
            steps = self._replicas.tick_steps(self._checks_as_of)
            for number, _ in enumerate(steps, start=1):
                if number % DEADLINES_PER_STEP == 0:
                    await self._lane.next_turn()
            if skipped:
                await asyncio.sleep(skipped * SKIPPED_CHECK)
            self._deadlines_due.clear()

    def _change_roles(self, until: float) -> bool:
        """Change roles for one turn. Returns whether changes remain."""
        now = self._clock.monotonic
        with contextlib.closing(self._replicas.change_roles()) as steps:
            for _ in steps:
                if now() >= until:
                    return True
        return False

    async def _change_remaining_roles(self) -> None:
        while True:
            await self._roles_pending.wait()
            self._roles_pending.clear()
            await self._lane.next_turn()
            if self._lane.run_now(self._change_roles):
                self._roles_pending.set()
            self._roles_changed()

    async def _open_logs(self) -> None:
        while True:
            await self._unopened.wait()
            self._unopened.clear()
            is_large_start = self._complete is EMPTY_IMAGE and self._replicas.unopened_logs >= MANY_LOGS
            with (
                building_long_lived() if is_large_start else contextlib.nullcontext(),
                contextlib.closing(self._replicas.open_logs()) as steps,
            ):
                await run_steps(steps, _Opening(self._clock, self._publish_if_due))
            self._publish_and_reschedule()

    def _publish_if_due(self) -> None:
        if self._clock.monotonic() > self._next_publish_at:
            self._publish_and_reschedule()

    def _publish_and_reschedule(self) -> None:
        began = self._clock.monotonic()
        self._publish_opened()
        ended = self._clock.monotonic()
        self._next_publish_at = ended + max(PUBLISH_INTERVAL, (ended - began) / PUBLISH_SHARE)

    def _publish_opened(self) -> None:
        self._roles_changed()
        if not self._replicas.has_unopened_logs:
            self._published = self._image
            self._complete = self._published
        elif self._complete is EMPTY_IMAGE:
            return  # a starting broker serves no requests until all its logs are open
        else:
            unopened = self._replicas.unopened_topics()
            self._published = without_unopened(self._image, unopened, self._published, self._complete)
        self._publish(self._published)
