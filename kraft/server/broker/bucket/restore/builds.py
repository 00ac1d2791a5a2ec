"""Builds the logs of this broker's restored replicas, a few at a time.

Internal topics go first, so that their coordinators can load. A build that fails gives up its place until its
next attempt. So one bad object stops no other log.
"""

import asyncio
from collections import deque
from functools import partial
from typing import Final
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kafkawire.shell_words import shell_safe
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.restore.hand_over import hand_over
from kraft.server.broker.bucket.restore.log_build import LogBuild
from kraft.server.broker.bucket.restore.source import RestoreSource
from kraft.server.broker.part import Part, Stage
from kraft.server.stepping.owned_tasks import OwnedTasks
from logstore.disk.storage import StorageError, StorageFullError
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.configs.restore_keys import SKIP_DAMAGED
from metadata.delta import MetadataDelta
from metadata.image import INTERNAL_TOPICS, TopicImage

BUILT_TOGETHER: Final = 16
"""Small logs mostly wait for syncs. `RestoreSource` lets fewer large logs download."""
REVIEW_INTERVAL: Final = 0.1
"""Seconds between reviews, and as many more for each MANY_LOGS logs."""
MANY_LOGS: Final = 1000
PROGRESS_INTERVAL: Final = 10.0
FIRST_PAUSE: Final = 0.2
LONGEST_PAUSE: Final = 15.0


class _Job:
    """A build that has begun. `task` is None between its attempts, and after the last."""

    def __init__(self, build: LogBuild) -> None:
        self.build = build
        self.task: asyncio.Task[None] | None = None
        self.backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        self.retry_at = 0.0
        self.problem: str | None = None


class LogBuilds(Part):
    """Builds a log for each replica in `Replicas.unbuilt`, and then lets the replica open that log."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._base = access.base
        self._tasks = OwnedTasks(access.base.on_failure)
        self._jobs: dict[TopicIdPartition, _Job] = {}
        self._queue: deque[TopicIdPartition] = deque()
        self._running = 0
        self._downloaded = 0
        self._sources: dict[tuple[tuple[str, ...], str], RestoreSource] = {}
        self._problems: dict[str, str] = {}
        self._due = asyncio.Event()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Look for work. The broker publishes an image after each attempt to open logs, so none is missed."""
        if delta.old.configs.cluster_defaults != delta.new.configs.cluster_defaults:
            # Retry now: the operator may soon overwrite restore.skip.damaged.topics.
            for job in self._jobs.values():
                job.backoff.reset()
                job.retry_at = 0.0
        if self._base.replicas.unbuilt:
            self._due.set()

    async def run(self) -> None:
        """See `Part`."""
        try:
            while True:
                await self._due.wait()
                self._due.clear()
                await self._build_all()
        finally:
            await self._tasks.close()
            for job in self._jobs.values():
                job.build.abandon()

    async def _build_all(self) -> None:
        unbuilt = self._base.replicas.unbuilt
        now = self._base.clock.monotonic
        logged_at = now()
        logged = 0
        while unbuilt or self._jobs:
            # A coordinator would take a topic that is not imported yet for deleted.
            if not self._base.metadata.image.restore.is_pending and not self._base.replicas.has_unopened_logs:
                self._review(now())
            if now() >= logged_at + PROGRESS_INTERVAL:
                done = self._downloaded + sum(job.build.done for job in self._jobs.values())
                if done + len(unbuilt) != logged:
                    Events("restore").info("restore.progress", downloaded_bytes=done, logs_left=len(unbuilt))
                logged_at = now()
                logged = done + len(unbuilt)
            await asyncio.sleep(REVIEW_INTERVAL * (1 + len(unbuilt) // MANY_LOGS))
        self._sources.clear()
        self._downloaded = 0

    def _awaiting(self, key: TopicIdPartition) -> TopicImage | None:
        """The topic, if the partition is being restored, and this broker lacks its replica."""
        replicas = self._base.replicas
        topic = replicas.topics.find(key[0])
        if topic is None or not topic.awaits_log(key[1]) or replicas.by_key(key) is not None:
            return None
        return topic if replicas.local_id in topic.partitions[key[1]].replicas else None

    def _review(self, now: float) -> None:
        replicas = self._base.replicas
        for key in [key for key in self._jobs if self._awaiting(key) is None]:
            self._end(key)
        due = []
        for key in tuple(replicas.unbuilt):
            job = self._jobs.get(key)
            topic = self._awaiting(key)
            if topic is None:
                replicas.resume_unbuilt(key)  # the replica copies its leader instead
            elif topic.awaits_groups:
                continue
            elif job is None or (job.task is None and job.retry_at <= now):
                due.append(key)
        # First attempts go before retries, and internal topics before the users' topics.
        due.sort(key=lambda key: (key in self._jobs, replicas.unbuilt[key].topic not in INTERNAL_TOPICS, key))
        self._queue = deque(due)
        self._start_next()
        self._note_problems()

    def _end(self, key: TopicIdPartition) -> None:
        job = self._jobs[key]
        if job.task is not None:
            if not job.task.cancelling():  # a second cancellation would not wait for the thread
                job.task.cancel()
            return
        del self._jobs[key]
        self._downloaded += job.build.done
        job.build.abandon()
        self._base.directories.built.forget(UUID(bytes=key[0]), key[1])

    def _start_next(self) -> None:
        while self._queue and self._running < BUILT_TOGETHER and not self._tasks.is_closed:
            key = self._queue.popleft()
            topic = self._awaiting(key)
            if topic is None or (state := topic.restored) is None:
                continue
            if key not in self._jobs:
                place = state.urls, state.catalog
                source = self._sources.setdefault(place, RestoreSource(self._access, *place))
                self._jobs[key] = _Job(LogBuild(self._access, source, topic.name, key[1], state))
            job = self._jobs[key]
            job.task = self._tasks.start(self._attempt(key, job))
            job.task.add_done_callback(partial(self._attempt_ended, job))
            self._running += 1

    def _attempt_ended(self, job: _Job, _: object) -> None:
        job.task = None
        job.retry_at = self._base.clock.monotonic() + job.backoff.next()
        self._running -= 1
        self._start_next()

    async def _attempt(self, key: TopicIdPartition, job: _Job) -> None:
        done = job.build.done
        try:
            await job.build.advance()
        except (DamagedObjectError, MissingObjectError) as error:
            job.problem = shell_safe(
                t"{error}. Put an intact copy there, or discard its records: "
                t"`kraft configs set --cluster {SKIP_DAMAGED}={job.build.topic}`"
            )
        except StorageFullError as error:
            job.problem = shell_safe(
                t"{error}. Free some space, or add a node and run `kraft reassign plan "
                t"--topic {job.build.topic} --drain {self._base.identity.node_id} --execute`"
            )
            await hand_over(self._base, key)
        except BucketError as error:
            job.problem = str(error)
        except StorageError as error:
            self._base.on_failure(error)
        else:
            job.problem = None
            self._base.replicas.resume_unbuilt(key)
        if job.build.done > done:
            job.backoff.reset()

    def _note_problems(self) -> None:
        """One line for each topic: an object holds the records of many partitions."""
        problems = {job.build.topic: job.problem for job in reversed(self._jobs.values()) if job.problem}
        for topic in self._problems | problems:
            line = f"the restore of {topic} is blocked: {problems[topic]}" if topic in problems else None
            self._access.note_problem(f"restore of {topic}", line)
        self._problems = problems
