"""The verbs of `kraft backups`."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec.structs import asdict, replace

from cli.commands.backups import options, views
from cli.frame.changes import Impact
from cli.frame.execution import DEGRADED
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kafkawire.private.backups import RESTORE_TOPIC, RestorePoint, RestoreTopic
from kafkawire.private.restore_points import KeptPoint, PointChoice, PointQuery
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.backups.changes import OnLook, create_restore_point, wait_until_restored
from kraft.admin.operations.backups.kept import keep_point, kept_points, release_point, require_kept
from kraft.admin.operations.backups.points import BrokerReader, PointReader, Verification, verify_point
from kraft.admin.operations.backups.repair import ask_for_repair, kept_faults
from kraft.admin.operations.backups.status import (
    ask,
    backup_status,
    checked_status,
    problem_lines,
    require_bucket,
    summary_of,
)
from kraft.admin.operations.cluster.strays import erasure_warnings
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.sizes import replica_sizes
from kraft.admin.operations.units import format_duration, parse_duration_ms
from kraft.process.clock import SystemClock
from kraft.process.complaints import FAILURE
from logstore.remote.extents import BucketError
from replication.backups.kept_points import check_new_name, is_point_name
from replication.backups.names import CatalogName

noun = Noun()

_NO_KEY = "the backup leaves out passwords and other secrets: set object.storage.secrets.key on each broker"
_TROUBLED_STORE_WAIT = 2.0
"""Seconds to wait for the list of kept points while there is a problem, since the store may not answer."""


@noun.command("status", task="show the backup", examples=["kraft backups status"])
async def status(session: Invocation) -> int:
    """Show the newest restore point, each topic's bytes, and the problems.

    A broker first looks for missing objects, for a few seconds at most. The exit status is 3 if the bucket
    has a problem, or its restore point is missing or overdue.
    """
    found = await checked_status(session.target)
    on_disks = Counter[str]()
    summary = summary_of(found)
    if found.topics:
        for (topic, _), sizes in (await replica_sizes(session.target)).sizes.items():
            on_disks[topic] += sum(sizes.values())
    kept = None
    if summary:
        with suppress(OperationError, TimeoutError):
            async with asyncio.timeout(_TROUBLED_STORE_WAIT if problem_lines(found.problems) else None):
                kept = await kept_points(BrokerReader(session.target))
    session.show(found, lambda: views.status(found, on_disks, kept), (saved.name for saved in found.topics))
    if summary and found.lacks_secrets:
        session.warn(_NO_KEY)
    session.warn(*await erasure_warnings(session.target))
    return DEGRADED if problem_lines(found.problems) or (summary and summary.is_overdue) else 0


@noun.command(
    "create",
    task="create a restore point",
    changes=True,
    previews=True,
    examples=["kraft backups create --execute  # needs a bucket"],
)
async def create(session: Invocation, wait: options.Wait = "2m") -> None:
    """Create a restore point with all records acknowledged so far. Shows a preview without --execute.

    The brokers also create restore points automatically, every backup.interval.ms.
    """
    patience = parse_duration_ms(wait) / 1000
    if not session.proceeds("create a restore point", Impact.ADDS):
        session.warn(*problem_lines((await require_bucket(session.target)).problems))
        return
    point = await _create(session, patience)  # also waits for a bucket that is just being turned on
    session.done(f"created restore point {point.number}")
    found = await backup_status(session.target)
    if found.lacks_secrets:
        session.warn(_NO_KEY)
    line = f"Restore point {views.point_text(point)} is in {found.url or 'the bucket'}."
    session.show({"url": found.url, "restore_point": point}, lambda: [line], [point.number])


async def _create(session: Invocation, patience: float, *, despite_damage: bool = False) -> RestorePoint:
    with _waiting(session, "uploading", patience) as on_look:
        return await create_restore_point(session.target, patience, on_look, despite_damage=despite_damage)


@contextmanager
def _waiting(session: Invocation, label: str, patience: float, total: int | None = None) -> Iterator[OnLook]:
    """Show progress, and each problem once."""
    said: set[str] = set()

    def on_look(size: int, problems: Sequence[str]) -> None:
        limit = format_duration(round(patience * 1000))
        for problem in (problem for problem in problems if problem not in said):
            session.note(f"{label} for up to {limit} (--wait): {problem}")
        said.update(problems)
        bar.update(size)

    with session.progress(label, total, "bytes") as bar:
        yield on_look


async def _reader(
    session: Invocation, url: str | None, config: str | None, assignments: list[str] | None
) -> PointReader:
    if url is not None or config is not None or assignments:
        from cli.commands.backups.direct import direct_reader

        return await session.resources.enter_async_context(direct_reader(url, config, assignments or ()))
    try:
        await session.connect()
    except OperationError as error:
        if error.kind is FailureKind.UNAVAILABLE:
            error.next_step += " Without a cluster, name the bucket's URL."
        raise
    await require_bucket(session.target)
    return BrokerReader(session.target)


def _without_name(at: str | None) -> PointChoice | None:
    """The meaning of --at. None for the name of a kept point, which only the bucket can resolve."""
    return None if is_point_name(at or "") else options.point_choice(at)


async def _named(reader: PointReader, at: str | None) -> PointChoice:
    try:
        return PointChoice((await require_kept(reader, at or "")).restore_point.number)
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND:
            reason = f"{at!r} is not a time, and no restore point is kept under that name"
            raise OperationError(FailureKind.INVALID, reason, error.next_step) from None
        raise


@noun.command(
    "keep",
    task="keep the restore point {name!r}",
    changes=True,
    previews=True,
    examples=["kraft backups keep before-upgrade --execute  # needs a bucket"],
)
async def keep(
    session: Invocation, name: options.KeptName, at: options.KeptAt = None, wait: options.Wait = "2m"
) -> None:
    """Keep a restore point under a name, until you release it. Shows a preview without --execute.

    The name then works as --at. backup.keep.daily and backup.keep.monthly keep points on a schedule.
    """
    patience = parse_duration_ms(wait) / 1000
    choice = _without_name(at)
    target = session.target
    try:
        check_new_name(name)
    except BucketError as error:
        raise OperationError(FailureKind.INVALID, str(error)) from None
    await require_bucket(target)
    reader = BrokerReader(target)
    point = None
    if at is not None:
        point = (await reader.describe(choice or await _named(reader, at))).restore_point
    for kept in await kept_points(reader):
        if kept.name == name and kept.restore_point != point:
            reason = f"restore point {kept.restore_point.number} is already kept as {name}"
            raise OperationError(FailureKind.CONFLICT, reason, "Choose another name, or release that point.")
    subject = "a new restore point" if point is None else f"restore point {views.point_text(point)}"
    if not session.proceeds(f"keep {subject} as {name}", Impact.ADDS):
        return
    point = point or await _create(session, patience)
    await keep_point(target, name, point.number)
    line = f"Restore point {views.point_text(point)} is kept as {name}."
    session.show(KeptPoint(name, point), lambda: [line], [name])


@noun.command(
    "release",
    task="release the restore point {name!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft backups keep before-upgrade --execute  # needs a bucket",
        "kraft backups release before-upgrade --execute",
    ],
)
async def release(session: Invocation, name: options.KeptName) -> None:
    """Stop keeping a restore point. Shows a preview without --execute.

    A point that is older than backup.retention.ms is gone at once, and the next expiry deletes its objects.
    """
    await require_bucket(session.target)
    kept = await require_kept(BrokerReader(session.target), name)
    subject = f"{name}, which is restore point {views.point_text(kept.restore_point)}"
    if session.proceeds(f"release {subject}", Impact.DESTROYS):
        await release_point(session.target, name)
        session.show(kept, lambda: [f"Released {subject}."], [name])


@noun.command(
    "list",
    task="list the restore points",
    connect=False,
    examples=[
        "kraft backups list  # needs a bucket",
        "kraft backups list file:///tmp/bucket --before '2h ago'",
    ],
)
async def list_all(
    session: Invocation,
    url: options.Url = None,
    before: options.Before = None,
    last: options.Last = 10,
    config: options.Config = None,
    assignments: options.Assignments = None,
) -> None:
    """List the newest and the kept restore points. Without a URL, a broker reads its cluster's bucket.

    In a partial point, some partitions are from an earlier moment. For a whole cluster, only its number
    chooses such a point. The deleted topics follow, each with its last point.
    """
    query = PointQuery(last, options.time_ms(before))
    found = await (await _reader(session, url, config, assignments)).list_points(query)
    session.show(
        found, lambda: views.listing(found, SystemClock().wall_ms()), (point.number for point in found.points)
    )


@noun.command(
    "describe",
    task="describe the restore point",
    connect=False,
    examples=["kraft backups describe --at now  # needs a bucket"],
)
async def describe(
    session: Invocation,
    url: options.Url = None,
    at: options.At = None,
    config: options.Config = None,
    assignments: options.Assignments = None,
) -> None:
    """Show the topics of one restore point. Without a URL, a broker reads its cluster's bucket."""
    choice = _without_name(at)
    reader = await _reader(session, url, config, assignments)
    content = await reader.describe(choice or await _named(reader, at))
    session.show(content, lambda: views.description(content), (saved.name for saved in content.topics))


@noun.command(
    "verify",
    task="verify the restore point",
    connect=False,
    examples=[
        "kraft backups verify  # needs a bucket",
        "kraft backups verify file:///tmp/bucket --topic orders",
    ],
)
async def verify(
    session: Invocation,
    url: options.Url = None,
    at: options.At = None,
    topics: options.Topics = None,
    config: options.Config = None,
    assignments: options.Assignments = None,
) -> int:
    """Download a restore point, and check its checksums and offsets. Exits with 1 if it is damaged.

    Without a URL, a broker reads its cluster's bucket.
    """
    choice = _without_name(at)
    reader = await _reader(session, url, config, assignments)
    if choice is None:
        choice = await _named(reader, at)
        await _require_kept_copy(reader, choice, at or "")
    found = await _verify(session, reader, choice, topics)
    session.warn(*found.warnings)
    session.show(
        found, lambda: views.verification(found), sorted({damage.object_name for damage in found.damages})
    )
    return FAILURE if found.damages else 0


async def _require_kept_copy(reader: PointReader, choice: PointChoice, name: str) -> None:
    """Raise OperationError if the kept point's number selects only the original point, which will expire."""
    catalog = CatalogName.parse((await reader.describe(choice)).catalog)
    if catalog is not None and not catalog.kept_as:
        raise OperationError(
            FailureKind.NOT_FOUND,
            f"the kept point {name} has lost its catalog",
            shell_safe(
                t"Restore point {catalog.number} has not expired yet, so you can keep it again: "
                t"`kraft backups keep NEW_NAME --at {catalog.number} --execute`."
            ),
        )


async def _verify(
    session: Invocation, reader: PointReader, choice: PointChoice, topics: Sequence[str] | None
) -> Verification:
    with session.progress("verifying", unit="bytes") as bar:
        return await verify_point(reader, choice, topics or (), bar.update)


@noun.command(
    "repair",
    task="repair the backup",
    changes=True,
    previews=True,
    examples=["kraft backups repair --topic orders --execute  # needs a bucket"],
)
async def repair(session: Invocation, topics: options.Topics = None, wait: options.Wait = "2m") -> int:
    """Re-upload damaged or missing data of the newest restore point. Shows a preview without --execute.

    Verifies the point, makes a new point, and verifies that. Exits with 1 if damage remains.
    """
    patience = parse_duration_ms(wait) / 1000
    target = session.target
    reader = BrokerReader(session.target)
    await require_bucket(target)
    found = await _verify(session, reader, PointChoice(), topics)
    report = await ask_for_repair(target, found.restore_point, found.damages, validate_only=True)
    if report.repairable and session.proceeds(f"repair {counted(len(report.repairable), 'fault')}"):
        await ask_for_repair(target, found.restore_point, report.repairable, validate_only=False)
        point = await _create(session, patience, despite_damage=True)
        session.done(f"created restore point {point.number}")
        left = await _verify(session, reader, PointChoice(point.number), topics)
        report = await ask_for_repair(target, point, left.damages, validate_only=True)
        report = replace(report, repaired=max(0, found.damage_count - left.damage_count))
    report = replace(report, kept_faults=await kept_faults(target))
    session.warn(*report.kept_faults)
    names = sorted({damage.object_name for damage in (*report.repairable, *report.lost)})
    session.show(report, lambda: views.repair(report, is_preview=session.is_preview), names)
    return FAILURE if report.kept_faults or (names and not session.is_preview) else 0


@noun.command(
    "restore",
    task="restore topic {topic!r}",
    changes=True,
    previews=True,
    examples=["kraft backups restore orders --as orders-restored --execute  # needs a bucket"],
)
async def restore(
    session: Invocation,
    topic: options.Topic,
    name: options.NewName = None,
    at: options.At = None,
    topic_id: options.TopicId = None,
    untiered: options.Untiered = False,
    wait: options.Wait = "2m",
) -> None:
    """Create a topic from the backup, with the same offsets. Shows a preview without --execute.

    Without --at, the newest point that has the topic is used, so a deleted topic can be restored.
    Under its own name, the topic gets its priority and delay topics, and its groups' offsets.
    Warnings name the topic's newer records in the bucket, and other topics that have had the name.
    `kraft-node run --init --restore URL` restores a whole cluster.
    """
    patience = parse_duration_ms(wait) / 1000
    choice = _without_name(at)
    target = session.target
    await require_bucket(target)
    choice = choice or await _named(BrokerReader(target), at)
    asked = RestoreTopic(
        topic,
        topic if name is None else name,
        choice.at_ms,
        choice.number,
        topic_id=topic_id,
        untiered=untiered,
    )
    if any(existing.name == asked.name for existing in await fetch_topics(target)):
        raise OperationError(
            FailureKind.CONFLICT, f"topic {asked.name!r} exists", "Choose a new name with --as."
        )
    plan = session.previewed(await ask(target, RESTORE_TOPIC, replace(asked, validate_only=True)))
    if untiered and plan.topic_id is None:
        raise OperationError(
            FailureKind.UNSUPPORTED, "--untiered needs kraft-node 0.11.0", "Upgrade the nodes."
        )
    if topic_id is not None and plan.topic_id is None:
        raise OperationError(
            FailureKind.UNSUPPORTED, "--id needs kraft-node 0.11.0", "Upgrade the nodes, or use --at."
        )
    session.warn(*views.omissions(topic, plan), *views.restore_warnings(plan))
    if plan.grace_ms >= 0:
        session.note(views.grace_note(asked.name, plan.grace_ms))
    is_done = session.proceeds(f"restore topic {asked.name}", Impact.ADDS)
    if is_done:
        plan = await ask(target, RESTORE_TOPIC, replace(asked, at_ms=None, number=plan.restore_point.number))
        session.done(f"created {asked.name}, whose restore is still in progress")
        with _waiting(session, "restoring", patience, plan.size) as on_look:
            await wait_until_restored(target, [asked.name, *plan.side_topics], patience, on_look)
    document = {"topic": topic, "name": asked.name, **asdict(plan)}
    session.show(document, lambda: views.restored(topic, asked.name, plan, is_done=is_done), [asked.name])
