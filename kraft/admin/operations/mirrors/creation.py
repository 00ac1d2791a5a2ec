"""Previews and creates a mirror. Each function raises OperationError."""

from fnmatch import fnmatchcase

import msgspec
from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorSettings, MirrorSource, PlannedTopic
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.mirrors.calls import wait_until_listed
from kraft.admin.operations.mirrors.changes import put_mirror
from kraft.admin.operations.mirrors.left_behind import LeftBehind, find_left_behind
from kraft.admin.operations.mirrors.problems import Problem, with_remedies
from kraft.admin.operations.mirrors.source import source_warnings
from kraft.admin.operations.mirrors.status import describe_mirror, read_listing
from kraft.admin.operations.target import Target


class MirrorCreation(msgspec.Struct, frozen=True):
    """A new mirror with the topics that the mirror takes."""

    name: str
    source: str
    source_cluster_id: str
    settings: MirrorSettings
    topics: tuple[PlannedTopic, ...]
    problems: tuple[Problem, ...]
    left_behind: tuple[LeftBehind, ...]
    warnings: tuple[str, ...]


async def plan_mirror(
    target: Target, name: str, settings: MirrorSettings, source: MirrorSource, cluster: Target
) -> MirrorCreation:
    """Let a broker look at the source. `cluster` is the caller's own way to the source, which may fail."""
    if any(mirror.name == name for mirror in (await read_listing(target)).mirrors):
        advice = shell_safe(t"Choose another name, or use `kraft mirrors alter {name}`.")
        raise OperationError(FailureKind.CONFLICT, f"mirror {name!r} exists", advice)
    plan = await put_mirror(target, name, settings, source, validate_only=True)
    left_behind, gaps = await find_left_behind(cluster, settings, plan)
    found = {topic.name for topic in plan.topics} | {
        problem.topic for problem in plan.problems if problem.topic
    }
    unmatched = (
        f"the source shows no topic for {pattern!r}. The mirror copies such a topic when it appears."
        for pattern in settings.topics
        if pattern not in found and not any(fnmatchcase(topic, pattern) for topic in found)
    )
    return MirrorCreation(
        name=name,
        source=source.bootstrap,
        source_cluster_id=plan.source_cluster_id,
        settings=settings,
        topics=plan.topics,
        problems=with_remedies(name, plan.problems),
        left_behind=left_behind,
        warnings=(*source_warnings(source), *unmatched, *gaps),
    )


async def wait_for_topics(target: Target, plan: MirrorCreation) -> MirrorCreation:
    """Have a stored mirror create its topics now. Returns the topics that exist, and the problems."""
    status = await describe_mirror(target, plan.name, refreshes=True)
    troubled = {problem.topic for problem in status.problems}
    names = {topic.name for topic in status.topics}
    is_whole_mirror_troubled = None in troubled
    if not is_whole_mirror_troubled:
        names |= {topic.name for topic in plan.topics} - troubled
    await wait_until_listed(
        target, lambda listing: names <= {topic.name for topic in listing.topics}, f"mirror {plan.name!r}"
    )
    return replace(
        plan, topics=tuple(topic for topic in plan.topics if topic.name in names), problems=status.problems
    )
