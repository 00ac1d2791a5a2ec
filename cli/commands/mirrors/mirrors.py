"""The verbs of `kraft mirrors`. Each runs at the cluster that takes the copy."""

from msgspec.structs import asdict, replace

from cli.commands.mirrors import options, views
from cli.commands.mirrors.options import edited, other_cluster, tuned, with_schemas
from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Fields, Styled
from kafkawire.private.mirrors import MirrorListing, MirrorSettings, MirrorState
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.mirrors.changes import delete_mirror, put_mirror, set_paused
from kraft.admin.operations.mirrors.comparison import verify_mirror
from kraft.admin.operations.mirrors.creation import plan_mirror, wait_for_topics
from kraft.admin.operations.mirrors.handover import AccessChanges
from kraft.admin.operations.mirrors.obstacles import find_caveats, find_obstacles, some_of
from kraft.admin.operations.mirrors.promotion import Promotion, PromotionReport
from kraft.admin.operations.mirrors.reversal import Reversal
from kraft.admin.operations.mirrors.source import mirror_source, source_warnings
from kraft.admin.operations.mirrors.status import (
    describe_with_late_changes,
    find_mirror,
    list_mirrors,
    read_listing,
)
from kraft.admin.operations.mirrors.truncation import apply_truncation, plan_truncations, wait_for_truncations
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration, parse_duration_ms
from kraft.process.complaints import FAILURE

noun = Noun()


@noun.command("list", task="list the mirrors", examples=["kraft mirrors list"])
async def list_all(session: Invocation) -> None:
    """List the mirrors with their lag."""
    found = await list_mirrors(session.target)
    session.warn(*found.gaps)
    session.show(found, lambda: views.listing(found), (mirror.name for mirror in found.mirrors))


@noun.command(
    "describe",
    task="describe mirror {name!r}",
    examples=["kraft mirrors describe old  # needs a mirror", "kraft mirrors describe old payments"],
)
async def describe(session: Invocation, name: options.Name, topics: options.Topics = None) -> None:
    """Show a mirror's lag and groups, and anything that blocks its promotion.

    Named topics are shown with their partitions. The source's end offsets are from the last fetch.
    For promoted topics, the command asks the source for late records and commits.
    """
    status = await describe_with_late_changes(session.target, name)
    obstacles = find_obstacles(status, topics or ())
    status = status.narrowed(topics or ())
    session.warn(*status.gaps, *find_caveats(status, status.topics))
    session.show(
        {**asdict(status), "obstacles": obstacles},
        lambda: views.description(status, obstacles, has_partitions=bool(topics)),
        (topic.name for topic in status.topics),
    )


@noun.command(
    "create",
    task="create mirror {name!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft mirrors create old --source kafka-1:9092 --all  # needs a source cluster",
        "kraft mirrors create old 'pay*' --source kafka-1:9092 --throttle 50MB --execute",
    ],
)
async def create(
    session: Invocation,
    name: options.NewName,
    topics: options.SourceTopics = None,
    everything: options.All = False,
    source: options.Source = None,
    source_config: options.SourceConfig = None,
    excluded: options.Excluded = None,
    groups: options.Groups = None,
    no_groups: options.NoGroups = False,
    acls: options.Acls = None,
    quotas: options.Quotas = None,
    schemas: options.Schemas = None,
    schemas_topic: options.SchemasTopic = None,
    throttle: options.Throttle = None,
    replicas: options.Replicas = None,
    refresh: options.Refresh = None,
) -> None:
    """Replicate another cluster's topics and groups, preserving offsets. Shows a preview without --execute.

    The brokers store the source's credentials. The topics are read-only until `kraft mirrors promote`.
    """
    if everything == bool(topics):
        raise invalid("exactly one of topic names and --all is required", "Name the topics, or pass --all.")
    if groups and no_groups:
        raise invalid("--group and --no-groups cannot be used together", "Pass one of them.")
    chosen = MirrorSettings(
        edited((), topics or ["*"]), edited((), excluded), () if no_groups else edited((), groups or ["*"])
    )
    settings = tuned(with_schemas(chosen, schemas, schemas_topic), acls, quotas, throttle, replicas, refresh)
    cluster = other_cluster(session, "--source", source, source_config).target
    login = await mirror_source(cluster)
    plan = await plan_mirror(session.target, name, settings, login, cluster)
    session.warn(*plan.warnings)
    is_done = session.proceeds(f"create mirror {name}")
    if is_done:
        await put_mirror(session.target, name, settings, login)
        session.done(f"created mirror {name}")
        plan = await wait_for_topics(session.target, plan)
    session.show(
        plan, lambda: views.creation(plan, settings, is_done=is_done), (topic.name for topic in plan.topics)
    )


@noun.command(
    "alter",
    task="alter mirror {name!r}",
    changes=True,
    examples=["kraft mirrors alter old --throttle none --exclude 'test-*'  # needs a mirror"],
)
async def alter(
    session: Invocation,
    name: options.Name,
    topics: options.MoreTopics = None,
    excluded: options.Excluded = None,
    groups: options.MoreGroups = None,
    fewer_topics: options.FewerTopics = None,
    fewer_excluded: options.FewerExcluded = None,
    fewer_groups: options.FewerGroups = None,
    source: options.Source = None,
    source_config: options.SourceConfig = None,
    acls: options.Acls = None,
    quotas: options.Quotas = None,
    schemas: options.Schemas = None,
    schemas_topic: options.SchemasTopic = None,
    throttle: options.Throttle = None,
    replicas: options.Replicas = None,
    refresh: options.Refresh = None,
) -> None:
    """Change a mirror's patterns, throttle or credentials. A new address needs all credentials again."""
    listing = await read_listing(session.target)
    mirror = find_mirror(listing, name)
    login = None
    settings = replace(
        tuned(
            with_schemas(mirror.settings, schemas, schemas_topic), acls, quotas, throttle, replicas, refresh
        ),
        topics=edited(mirror.settings.topics, topics, fewer_topics),
        excluded=edited(mirror.settings.excluded, excluded, fewer_excluded),
        groups=edited(mirror.settings.groups, groups, fewer_groups),
    )
    if source or source_config:
        other = other_cluster(session, "--source", source, source_config, mirror.source.bootstrap)
        login = await mirror_source(other.target)
        session.warn(*source_warnings(login))
    _warn_of_idle_settings(session, listing, name, settings)
    if login is None and settings == mirror.settings:
        session.note("The mirror has these settings already.")
    else:
        is_agreed = session.proceeds(f"alter mirror {name}")
        await put_mirror(session.target, name, settings, login, validate_only=not is_agreed)
    address = (login or mirror.source).bootstrap
    fields = Fields({"mirror": name, "source": address, **views.settings_fields(settings)})
    session.show({"name": name, "source": address, "settings": settings}, lambda: [fields], [name])


def _warn_of_idle_settings(
    session: Invocation, listing: MirrorListing, name: str, settings: MirrorSettings
) -> None:
    if find_mirror(listing, name).is_stopped:
        session.warn(f"mirror {name} is promoted, and copies nothing")
    copied = (
        topic.name for topic in listing.topics if (topic.mirror, topic.state) == (name, MirrorState.MIRRORING)
    )
    kept = sorted(topic for topic in copied if not settings.covers_topic(topic))
    if kept:
        session.warn(f"the mirror still copies {some_of(kept)}, until you promote or delete the copy")


@noun.command(
    "pause",
    task="pause mirror {name!r}",
    changes=True,
    examples=["kraft mirrors pause old  # needs a mirror"],
)
async def pause(session: Invocation, name: options.Name) -> None:
    """Pause a mirror. Its topics stay read-only, and retention continues on the source."""
    await _switch(session, name, "pause")


@noun.command(
    "resume",
    task="resume mirror {name!r}",
    changes=True,
    examples=["kraft mirrors resume old  # needs a mirror"],
)
async def resume(session: Invocation, name: options.Name) -> None:
    """Resume a paused mirror."""
    await _switch(session, name, "resume")


async def _switch(session: Invocation, name: str, verb: str) -> None:
    find_mirror(await read_listing(session.target), name)
    if session.proceeds(f"{verb} mirror {name}"):
        is_paused = verb == "pause"
        is_change = await set_paused(session.target, name, is_paused=is_paused)
        if is_change:
            line = f"{verb}d {name}"
        elif is_paused:
            line = f"{name} is already paused"
        else:
            line = f"{name} is not paused"
        session.show({"name": name, "is_paused": is_paused}, lambda: [line], [name])


@noun.command(
    "promote",
    task="promote mirror {name!r}",
    changes=True,
    previews=True,
    examples=[
        "kraft mirrors promote old  # needs a mirror",
        "kraft mirrors promote old payments --execute",
        "kraft mirrors promote old --force --execute",
    ],
)
async def promote(
    session: Invocation,
    name: options.Name,
    topics: options.Topics = None,
    force: options.Force = False,
    wait: options.Wait = "1m",
) -> int:
    """Wait for the mirror to catch up, and make its topics writable. Shows a preview without --execute.

    Stop the source's producers first. The exit status is 1 if the source accepted records in the meantime.
    """
    wait_ms = parse_duration_ms(wait)
    promotion = Promotion(session.target, name, topics or (), is_forced=force)
    await promotion.look()
    if session.is_preview and not force:
        await promotion.look()  # only a second look shows that the source still takes writes
    report = promotion.report
    session.warn(*report.warnings)
    names = [topic.name for topic in report.topics]
    action = f"promote {counted(len(names), 'topic')} of mirror {name}"
    if force:
        action += " by force"
    if not session.proceeds(action, Impact.DESTROYS if force else Impact.ALTERS):
        session.show(report, lambda: views.promotion_preview(report, is_forced=force), names)
        return 0
    report = await _promote(session, promotion, wait_ms)
    session.show(report, lambda: views.promotion(report), (topic.name for topic in report.topics))
    late = sum(records.end - records.start for records in report.late)
    if late:
        line = (
            "The topics are promoted, "
            f"but lack {counted(late, 'record')} that the source accepted in the meantime."
        )
        session.terminal.note(Styled(f"{line} See docs/mirrors/moving.md#late-records.", "bold red"))
    return FAILURE if late else 0


async def _promote(session: Invocation, promotion: Promotion, wait_ms: int) -> PromotionReport:
    """Run a promotion. Each warning, and each kind of obstacle, is printed once."""
    said = set(promotion.report.warnings)
    highest_lag = 0

    def warn(report: PromotionReport) -> None:
        session.warn(*(warning for warning in report.warnings if warning not in said))
        said.update(report.warnings)

    def on_look(report: PromotionReport) -> None:
        nonlocal highest_lag
        warn(report)
        for obstacle in report.obstacles[:1]:
            if wait_ms and obstacle.remedy not in said:
                session.note(
                    f"waiting up to {format_duration(wait_ms)}: {obstacle.reason}. {obstacle.remedy}"
                )
                said.add(obstacle.remedy)
        lag = sum(topic.lag or 0 for topic in report.topics)
        highest_lag = max(highest_lag, lag)
        bar.update(highest_lag - lag, highest_lag or None)

    with session.progress("catching up") as bar:
        await promotion.wait(wait_ms / 1000, on_look)
    await promotion.stop()
    session.done(f"promoted {counted(len(promotion.report.topics), 'topic')}")
    await promotion.check_source()
    warn(promotion.report)
    return promotion.report


@noun.command(
    "verify", task="verify mirror {name!r}", examples=["kraft mirrors verify old  # needs a mirror"]
)
async def verify(session: Invocation, name: options.Name, topics: options.Topics = None) -> int:
    """Compare the records and the groups' offsets with the source's. A difference gives exit status 1.

    The brokers read both sides in full. Records written to the source after a promotion also count.
    """
    with session.progress("comparing") as bar:
        found = await verify_mirror(session.target, name, topics or (), bar.update)
    differing = [*(topic.name for topic in found.topics if topic.differences), *found.without_source]
    differing += (records.topic for records in found.late)
    differing += (difference.topic for group in found.groups for difference in group.differences)
    session.warn(*found.warnings)
    session.show(found, lambda: views.verification(found), dict.fromkeys(differing))
    return FAILURE if differing else 0


@noun.command(
    "truncate",
    task="truncate topics of mirror {name!r}",
    changes=True,
    previews=True,
    examples=["kraft mirrors truncate old payments --execute  # needs a mirror"],
)
async def truncate(
    session: Invocation, name: options.Name, topics: options.RequiredTopics, discard: options.Discard = False
) -> None:
    """Truncate the partitions that cannot follow the source any more. Shows a preview without --execute.

    Resolves the problems diverged and missed-tombstones. The removed records are saved in TOPIC.set-aside.
    """
    plan = await plan_truncations(session.target, name, topics)
    names = [truncation.topic for truncation in plan.cuts]
    removed = sum(len(partition.removed) for truncation in plan.cuts for partition in truncation.partitions)
    action = f"remove {counted(removed, 'offset')} from {some_of(names)}"
    if names and session.proceeds(action, Impact.DESTROYS):
        done = []
        for truncation in plan.cuts:
            done.append(await apply_truncation(session.target, name, truncation, discards=discard))
            session.done(f"truncated {some_of(names[: len(done)])}", key="truncations")
        plan = replace(plan, cuts=tuple(done))
        await wait_for_truncations(session.target, plan)
    will_save = session.is_preview and not discard
    session.show(
        plan,
        lambda: views.truncations(plan.cuts, will_save=will_save, empty="No partition needs a truncation."),
        names,
    )


@noun.command(
    "reverse",
    task="reverse mirror {name!r}",
    changes=True,
    previews=True,
    examples=["kraft mirrors reverse old --to site-a:9092 --execute  # needs a mirror"],
)
async def reverse(
    session: Invocation,
    name: options.Name,
    to: options.To = None,
    to_config: options.ToConfig = None,
    source: options.OwnSource = None,
    source_config: options.SourceConfig = None,
    wait: options.Wait = "1m",
    discard: options.Discard = False,
) -> None:
    """Promote this cluster, and let the old source follow it. Shows a preview without --execute.

    The old source must be kraft-node. Records that only the old source has go to TOPIC.set-aside there.
    Without --source or --source-config, a new mirror there stores this command's address and login.
    """
    wait_ms = parse_duration_ms(wait)
    old = other_cluster(session, "--to", to, to_config)
    login = None
    if source or source_config:
        own = other_cluster(session, "--source", source, source_config, session.target.address)
        login = await mirror_source(own.target)
    await old.connect()
    reversal = Reversal(session.target, old.target, name, login)
    there = old.context.name
    plan = await reversal.plan()
    session.warn(*plan.warnings)
    names = [truncation.topic for truncation in plan.cuts]
    action = f"make {counted(len(names), 'topic')} of {there} follow this cluster"
    if plan.deleted_schemas:
        action += f", and delete {some_of([str(entry) for entry in plan.deleted_schemas])} there"
    if not old.proceeds(action, Impact.DESTROYS):
        session.show(plan, lambda: views.reversal_preview(plan, there, will_save=not discard), names)
        return
    promotes = plan.promotes and session.proceeds(f"promote mirror {name}")
    await reversal.attach(plan)
    session.done(f"{there} refuses producers, and the same command continues the reversal")
    if promotes:
        await _promote_for_reversal(session, name, there, wait_ms)
        session.note("This cluster is promoted. Producers may write here now.")
    with session.progress("reversing", len(names), "topics") as bar:
        plan = replace(plan, cuts=await reversal.follow(bar.update, discards=discard))
    deleted, warnings = await reversal.delete_schemas(plan)
    session.warn(*warnings)
    plan = replace(plan, deleted_schemas=deleted)
    hand_over = await reversal.hand_over(plan)
    session.warn(*hand_over.gaps)
    if hand_over.failure or hand_over.gaps:
        plan = replace(plan, access=AccessChanges())  # the outcome lists only changes that were seen
    session.show(plan, lambda: views.reversal(plan, there), names)
    if hand_over.failure:
        raise OperationError(FailureKind.CONFLICT, hand_over.failure)


async def _promote_for_reversal(session: Invocation, name: str, there: str, wait_ms: int) -> None:
    promotion = Promotion(session.target, name)
    await promotion.look()  # the pause before the next look lets the source commit its last records
    session.warn(*promotion.report.warnings)
    try:
        await _promote(session, promotion, wait_ms)
    except OperationError as error:
        if promotion.report.obstacles:
            error.next_step += shell_safe(
                t" To give up, run `kraft mirrors promote {name} --force` at {there}."
            )
        raise


@noun.command(
    "delete",
    task="delete mirror {name!r}",
    changes=True,
    examples=["kraft mirrors promote old --execute  # needs a mirror", "kraft mirrors delete old"],
)
async def delete(session: Invocation, name: options.Name) -> None:
    """Delete a promoted mirror and its credentials.

    The topics stay, but `verify` and `reverse` need the mirror.
    """
    await delete_mirror(session.target, name, validate_only=True)
    if session.proceeds(f"delete mirror {name}", Impact.DESTROYS):
        await delete_mirror(session.target, name)
        session.show({"name": name}, lambda: [f"deleted {name}"], [name])
