"""Lists and describes queues: adds settings and dead letters to share groups. All views read from here."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.configs.reading import ConfigScope, resource_values
from kraft.admin.operations.errors import FailureKind, OperationError, not_found
from kraft.admin.operations.groups.listing import GroupDetails, GroupList, find_group, list_groups
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.queues.figures import (
    RECENT_MS,
    DeadLetterTopic,
    QueueDetails,
    QueueList,
    queue_of,
)
from kraft.admin.operations.queues.settings import (
    DEAD_LETTER_TOPIC,
    QUEUE_KEYS,
    TAKES_DEAD_LETTERS,
    dead_letter_rules,
)
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, select_partitions
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.admin.operations.visibility import hidden_topics
from kraft.process.clock import SystemClock

_DENIAL_SECONDS: Final = 60.0
"""Denied configs are asked for again after this time. The brokers log each denial."""


async def share_groups(
    target: Target, *, lag: bool = True, where: Callable[[str], bool] = lambda _: True
) -> GroupList:
    """The share groups whose ids pass `where`, as in `list_groups`."""
    return await list_groups(
        target, lag=lag, where=lambda group: group.type == SHARE and where(group.group_id)
    )


async def share_group(target: Target, name: str) -> GroupDetails:
    """The share group of a queue. The error for an unknown queue suggests the nearest name."""
    group = await find_group(target, name)
    if group is None:
        raise not_found(
            "queue", name, (listed.group_id for listed in (await share_groups(target, lag=False)).groups)
        )
    if group.type != SHARE:
        reason = f"{name!r} is a {group.type} group, not a queue"
        raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft groups describe`.")
    return group


class QueueReader:
    """Turns share groups into queues. A cluster without share groups gets no request."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._clock = SystemClock()
        self._denied: dict[tuple[ConfigScope, str], tuple[OperationError, float]] = {}

    async def listed(self, found: GroupList, neighbours: Sequence[GroupDetails] = ()) -> QueueList:
        """The queues among some groups, as in `read`."""
        queues = await self.read([group for group in found.groups if group.type == SHARE], neighbours)
        gaps = (*found.gaps, *(gap for queue in queues for gap in queue.gaps))
        return QueueList(tuple(queues), tuple(dict.fromkeys(gaps)))

    async def read(
        self, groups: Sequence[GroupDetails], neighbours: Sequence[GroupDetails] = ()
    ) -> list[QueueDetails]:
        """A queue for each share group. The `neighbours` may share a dead letter topic with the groups."""
        if not groups:
            return []
        names = {details.group_id for details in (*groups, *neighbours) if details.type == SHARE}
        settings, failures = await self._configs(ConfigScope.GROUP, names, QUEUE_KEYS)
        chosen = {name: values.get(DEAD_LETTER_TOPIC, "") for name, values in settings.items()}
        writers = Counter(chosen.values())
        dlqs, gaps = await self._dead_letters({chosen.get(details.group_id, "") for details in groups} - {""})

        def queue(group: GroupDetails) -> QueueDetails:
            if (error := failures.get(group.group_id)) is not None:
                return queue_of(group, gaps=[f"settings and dead letters are unknown: {error.reason}"])
            topic = chosen.get(group.group_id)
            own = replace(dlqs[topic], is_shared=writers[topic] > 1) if topic else None
            return queue_of(group, settings.get(group.group_id), own, gaps if topic else ())

        return list(map(queue, groups))

    async def _configs(
        self, scope: ConfigScope, names: Collection[str], keys: Sequence[str]
    ) -> tuple[dict[str, dict[str, str]], dict[str, OperationError]]:
        now = self._clock.monotonic()
        self._denied = {
            key: remembered
            for key, remembered in self._denied.items()
            if now - remembered[1] < _DENIAL_SECONDS
        }
        denied = {name: self._denied[scope, name][0] for name in names if (scope, name) in self._denied}
        values, failures = await resource_values(self._target, scope, sorted(set(names) - set(denied)), keys)
        for name, error in failures.items():
            if error.kind is FailureKind.DENIED:
                self._denied[scope, name] = error, now
        return values, denied | failures

    async def _dead_letters(
        self, names: Collection[str]
    ) -> tuple[dict[str, DeadLetterTopic], tuple[str, ...]]:
        """Count the records of dead letter topics. Returns the topics by name, and the gaps."""
        if not names:
            return {}, ()
        target = self._target
        topics = await fetch_topics(target, names)
        configs, _ = await self._configs(
            ConfigScope.TOPIC, [topic.name for topic in topics], [TAKES_DEAD_LETTERS]
        )
        starts = await list_offsets(target, topics, EARLIEST)
        firsts = await list_offsets(target, topics, self._clock.wall_ms() - RECENT_MS)
        ends = await list_offsets(target, topics, LATEST)
        found = {}
        for topic in topics:
            keys = select_partitions(topic)
            is_closed = configs.get(topic.name, {}).get(TAKES_DEAD_LETTERS) == "false"
            found[topic.name] = DeadLetterTopic(
                topic.name,
                _distance(keys, starts.offsets, ends.offsets),
                _distance(keys, firsts.offsets, ends.offsets),
                problem=f"topic {topic.name} lacks {TAKES_DEAD_LETTERS}=true" if is_closed else "",
            )
        gaps = (*starts.gaps, *firsts.gaps, *ends.gaps)
        if missing := set(names) - set(found):
            hidden = await hidden_topics(target)
            gaps += hidden
            is_fault = not hidden and (await dead_letter_rules(target)).creates_topics is False
            count = None if hidden else 0
            for name in missing:
                found[name] = DeadLetterTopic(
                    name, count, count, False, f"topic {name} does not exist" if is_fault else ""
                )
        return found, gaps


def _distance(
    keys: Sequence[tuple[str, int]],
    starts: Mapping[tuple[str, int], int],
    ends: Mapping[tuple[str, int], int],
) -> int | None:
    """The offsets from the starts to the ends. A start of -1 means that no record is recent."""
    if not all(key in starts and key in ends for key in keys):
        return None
    return sum(max(0, ends[key] - starts[key]) for key in keys if starts[key] >= 0)
