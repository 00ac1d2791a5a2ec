"""Keeps a copy up to date until it is stopped.

A topic with new records gets a turn. A turn plans and copies like a new run of the command. So a turn has the
same checks and guarantees, and continues after any failure. A topic holds no buffer between turns.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.errors import FAILURES, explain_failure, translated
from kraft.admin.operations.records.copying.group_offsets import plan_groups
from kraft.admin.operations.records.copying.planning import CopyOptions, CopyPlanner, require_reachable
from kraft.admin.operations.records.copying.running import CopyReport, CopyRun, explain_copy_failure
from kraft.admin.operations.records.copying.way_back import Promotions
from kraft.admin.operations.records.query import BEGINNING, RecordQuery
from kraft.admin.operations.records.scanning.ranges import HIDDEN
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import LATEST, list_offsets

TOPICS_AT_ONCE: Final = 8
TURN_SECONDS: Final = 5.0
"""The time after which a topic with a backlog lets the waiting topics go first."""
LOOK_SECONDS: Final = 0.5
SLOW_SECONDS: Final = 5.0
"""The interval of translating the groups, of looking for new topics, and of retrying a failed topic."""
_PAUSE_FACTOR: Final = 4
"""A repeated job pauses this many times its duration. A translation reads the whole journal, which grows."""
_LONGEST_PAUSE: Final = 12
"""In multiples of the job's interval."""

Queries = Mapping[str, RecordQuery]
"""Queries by the name of their destination."""
_Ends = tuple[bytes, list[int | None]]
"""A topic's id, and the last stable offsets of its partitions."""


class CopyFollower:
    """Follows `queries`, and the further queries that `discover` returns."""

    def __init__(
        self,
        source: Target,
        receiver: Target,
        run: CopyRun,
        options: CopyOptions,
        queries: Queries,
        discover: Callable[[], Awaitable[Queries]] | None = None,
    ) -> None:
        self._source = source
        self._receiver = receiver
        self._run = run
        self._options = options
        self._queries = dict(queries)
        self._discover = discover
        self._promotions = Promotions(source, receiver)
        self._stopping = asyncio.Event()
        self._free = asyncio.Semaphore(TOPICS_AT_ONCE)
        self._busy: set[str] = set()
        self._copied: dict[str, _Ends] = {}

    def stop(self) -> None:
        """Make `follow` copy up to the present ends, translate the groups, and return."""
        self._stopping.set()

    async def follow(self) -> CopyReport:
        """Copy until `stop`. Only the start and the stop raise OperationError."""
        with translated():
            await self._run.begin()
            await self._run.journal.read()
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._repeat(lambda: self._give_turns(tasks), LOOK_SECONDS))
                tasks.create_task(self._repeat(self._add_topics, SLOW_SECONDS))
                tasks.create_task(self._repeat(self._move_groups, SLOW_SECONDS))
            await require_reachable(self._source, self._receiver)
            await self._add_topics()
            async with asyncio.TaskGroup() as tasks:
                for name in self._queries:
                    tasks.create_task(self._last_turn(name))
            await self._move_groups(is_last=True)
        return self._run.report

    async def _repeat(self, job: Callable[[], Awaitable[None]], seconds: float) -> None:
        now = asyncio.get_running_loop().time
        while not self._stopping.is_set():
            began = now()
            pause = seconds
            try:
                await job()
                pause = max(seconds, min(_PAUSE_FACTOR * (now() - began), _LONGEST_PAUSE * seconds))
            except FAILURES as error:
                self._run.note(f"{explain_failure(error).reason}; the copy keeps trying")
            await self._pause(pause)

    async def _pause(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stopping.wait()

    async def _add_topics(self) -> None:
        found = await self._discover() if self._discover else {}
        self._promotions = Promotions(self._source, self._receiver)  # further topics may be promoted by now
        is_within = self._source.cluster.cluster_id == self._receiver.cluster.cluster_id
        for name, query in found.items():
            if not (is_within and query.topic in self._queries):
                self._queries.setdefault(name, replace(query, start=BEGINNING))

    async def _move_groups(self, *, is_last: bool = False) -> None:
        if self._options.groups == ():
            return
        topics = {query.topic for query in self._queries.values()}
        groups, notes = await plan_groups(self._source, topics, self._options.groups, follow=not is_last)
        await self._run.commit_groups(groups, only_changed=not is_last)
        if is_last:
            self._run.note(*notes)

    async def _give_turns(self, tasks: asyncio.TaskGroup) -> None:
        idle = {name: query.topic for name, query in self._queries.items() if name not in self._busy}
        topics = await fetch_topics(self._source, idle.values())
        offsets = (await list_offsets(self._source, topics, LATEST, committed_only=True)).offsets
        found = {
            topic.name: (
                topic.topic_id,
                [offsets.get((topic.name, partition.index)) for partition in topic.partitions],
            )
            for topic in topics
        }
        for name, topic in idle.items():
            ends = found.get(topic, (b"", []))
            if ends != self._copied.get(name):
                self._busy.add(name)
                self._copied.pop(name, None)
                tasks.create_task(self._take_turns(name, ends))

    async def _take_turns(self, name: str, ends: _Ends) -> None:
        """Copy a topic at least up to `ends`."""
        while not self._stopping.is_set():
            async with self._free:
                if not self._stopping.is_set() and await self._turn(name, TURN_SECONDS):
                    self._copied[name] = ends
                    break
            if name in self._run.report.problems:
                await self._pause(SLOW_SECONDS)
        self._busy.discard(name)

    async def _last_turn(self, name: str) -> None:
        async with self._free:
            await self._turn(name, math.inf)

    async def _turn(self, name: str, seconds: float) -> bool:
        """Plan and copy. Returns whether the topic is copied up to the planned ends."""
        run = self._run
        try:
            existing = next(iter(await fetch_topics(self._receiver, [name])), None)
            planner = CopyPlanner(self._source, self._receiver, run.journal, self._options, self._promotions)
            query = self._queries[name]
            if seconds != math.inf:  # a later turn copies the records behind an open transaction
                query = replace(query, stable_only=True)
            copy = await planner.plan(query, name, existing)
            run.note(*(note for note in copy.notes if seconds == math.inf or not note.startswith(HIDDEN)))
            is_complete = await run.copy(copy, seconds)
            await run.journal.catch_up()  # not before the copy, which ends the transaction of a killed run
        except FAILURES as error:
            run.fail(name, explain_copy_failure(error))
            return False
        return is_complete
