"""`kraft queues`: share groups as task queues, with their settings and dead letters."""

from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Annotated, Final

import typer
from msgspec.structs import replace

from cli.commands.clients.observing import OBSERVATION, observed
from cli.commands.clients.queue_views import (
    cancellation_view,
    dead_letters_view,
    depth_view,
    list_view,
    plan_view,
    queue_view,
    replay_view,
    scheduled_view,
)
from cli.commands.records.options import AgainOption, AllGroupsOption
from cli.commands.records.rendering import SCREEN_TEXT
from cli.commands.records.written import counted_when_interrupted
from cli.frame.changes import Impact
from cli.frame.completion import complete_queues, complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.patterns import TOPICS, NameKind
from cli.terminal.documents import OutputFormat
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.groups.removal import GroupDeletionPlan, apply_group_deletion
from kraft.admin.operations.groups.reruns import deletion_warnings
from kraft.admin.operations.groups.reset import apply_reset
from kraft.admin.operations.groups.reset_goals import parse_goal
from kraft.admin.operations.queues import changes, dead_letters, scheduled, settings
from kraft.admin.operations.queues.delay_topics import DelayTopics
from kraft.admin.operations.queues.depths import awaiting_workers, depth_list, read_depths, with_unopened
from kraft.admin.operations.queues.figures import QueueList, queue_of
from kraft.admin.operations.queues.listing import QueueReader, share_group, share_groups
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.units import parse_duration_ms
from kraft.admin.operations.visibility import hidden_groups, hidden_topics
from kraft.client.cluster import CachedTopic
from kraft.process.clock import SystemClock

noun = Noun()

_PROGRESS: Final = "a completion of its oldest task"
_CREATION: Final = "kraft queues create resize --topic orders --dead-letters dlq.resize"


class _Order(StrEnum):
    NAME = "name"
    DEPTH = "depth"
    OLDEST = "oldest"


async def _names(session: Invocation) -> set[str]:
    found = await share_groups(session.target, lag=False)
    session.warn(*await hidden_groups(session.target), *found.gaps)
    return {group.group_id for group in found.groups}


_Queue = Annotated[
    str, typer.Argument(metavar="QUEUE", help="The queue's name", autocompletion=complete_queues)
]
_QueuePattern = Annotated[
    str,
    typer.Argument(
        metavar="QUEUE", help="A queue, or a pattern like 'mail-*'", autocompletion=complete_queues
    ),
    NameKind("queue", _names),
]
_Observe = Annotated[
    str,
    typer.Option(
        metavar="DURATION", help="How long to wait for a task to finish before it is reported as stuck"
    ),
]
_Lock = Annotated[
    str | None,
    typer.Option(
        "--lock",
        metavar="DURATION",
        help="Time after which the task of an unresponsive worker is redelivered",
    ),
]
_Deliveries = Annotated[
    int | None,
    typer.Option("--deliveries", metavar="N", help="Maximum number of delivery attempts for a task"),
]
_Backoff = Annotated[
    str | None,
    typer.Option("--backoff", metavar="DURATION", help="Delay before a redelivery, which doubles each time"),
]
_MaxBackoff = Annotated[
    str | None,
    typer.Option("--max-backoff", metavar="DURATION", help="The maximum delay before a redelivery"),
]
_DeadLetterTopic = Annotated[
    str | None,
    typer.Option(
        "--dead-letters",
        metavar="TOPIC",
        help="The topic for failed tasks, which is created if necessary",
        autocompletion=complete_topics,
    ),
]

_Topics = Annotated[
    list[str] | None,
    typer.Option(
        "--topic",
        metavar="TOPIC",
        help="Only the tasks of this topic or pattern, in all priorities; can be repeated",
        autocompletion=complete_topics,
    ),
]
_TaskName = Annotated[
    str, typer.Option("--task", metavar="NAME", help="Only tasks of this name, or of a pattern like 'mail.*'")
]


@noun.command("list", task="list the queues", examples=["kraft queues list --sort oldest"])
async def list_queues(
    session: Invocation,
    pattern: Annotated[str, typer.Argument(metavar="PATTERN", help="Only names like 'mail-*'")] = "*",
    *,
    sort: Annotated[
        _Order, typer.Option(help="Sort order; numbers are sorted in descending order")
    ] = _Order.NAME,
    observe: _Observe = OBSERVATION,
) -> None:
    """List queues with their depth, oldest task, tasks in flight, redeliveries and dead letters.

    A queue is a share group. A dash marks a number that the cluster does not report.
    """
    target = session.target
    observe_ms = parse_duration_ms(observe)
    found = await share_groups(target, where=lambda name: fnmatchcase(name, pattern))
    groups = await observed(
        session, found.groups, observe_ms * (session.output is not OutputFormat.NAME), _PROGRESS
    )
    neighbours = () if pattern == "*" else (await share_groups(target, lag=False)).groups
    listed = await QueueReader(target).listed(replace(found, groups=tuple(groups)), neighbours)
    queues = await with_unopened(target, listed.queues)
    of_queues = (gap for queue in queues for gap in queue.gaps)
    gaps = tuple(dict.fromkeys((*await hidden_groups(target), *listed.gaps, *of_queues)))
    if sort is not _Order.NAME:
        queues.sort(key=lambda queue: -((queue.depth if sort is _Order.DEPTH else queue.oldest_ms) or 0))
    session.show(QueueList(tuple(queues), gaps), lambda: list_view(queues), (queue.name for queue in queues))
    session.warn(*gaps)


@noun.command(
    "describe", task="describe queue {queue!r}", examples=[_CREATION, "kraft queues describe resize"]
)
async def describe(session: Invocation, queue: _Queue, *, observe: _Observe = OBSERVATION) -> None:
    """Show a queue's tasks in each partition, its settings, and its workers."""
    target = session.target
    observe_ms = parse_duration_ms(observe)
    groups = await observed(session, [await share_group(target, queue)], observe_ms, _PROGRESS)
    opened = await QueueReader(target).read(groups, (await share_groups(target, lag=False)).groups)
    (found,) = await with_unopened(target, opened)
    session.show(found, lambda: queue_view(found), [queue])
    session.warn(*found.gaps)


@noun.command(
    "depth", task="count the tasks", examples=[_CREATION, "kraft queues depth resize --topic orders -o json"]
)
async def depth(
    session: Invocation,
    pattern: Annotated[str, typer.Argument(metavar="PATTERN", help="Only queues like 'mail-*'")] = "*",
    *,
    topics: _Topics = None,
) -> None:
    """Count the waiting, running and scheduled tasks in each topic of the queues.

    Each queue of Celery or Django is such a topic. The backlog is the number for an autoscaler: the waiting
    and running tasks, and the scheduled tasks that are due.
    """
    target = session.target
    groups = await share_groups(target, where=lambda name: fnmatchcase(name, pattern))
    queues = [queue_of(group) for group in groups.groups]
    known = await fetch_topics(target)
    found = await read_depths(target, DelayTopics(target), queues, known, only=topics or ())
    hidden = await hidden_groups(target) + await hidden_topics(target)
    found = depth_list(found.topics, (*hidden, *groups.gaps, *found.gaps))
    session.show(found, lambda: depth_view(found), (topic.topic for topic in found.topics))
    session.warn(*found.gaps)
    names = (topic.name for topic in known if fnmatchcase(topic.name, f"{pattern}.*"))
    unread = awaiting_workers(queues, scheduled.without_priorities(names, topics or ()))
    if unread and not found.gaps:
        more = f" and {counted(len(unread) - 1, 'other topic')}" if unread[1:] else ""
        session.warn(f"the tasks in {unread[0]}{more} are not counted until their first worker has started")


@noun.command(
    "scheduled",
    task="list the scheduled tasks",
    examples=[_CREATION, "kraft queues scheduled resize", "kraft queues scheduled --task 'mail.*' --limit 5"],
)
async def show_scheduled(
    session: Invocation,
    queue: Annotated[
        str | None,
        typer.Argument(metavar="[QUEUE]", help="Only this queue's topics", autocompletion=complete_queues),
    ] = None,
    *,
    topics: _Topics = None,
    name: _TaskName = "",
    limit: Annotated[int, typer.Option(metavar="N", help="The number of tasks")] = 50,
) -> None:
    """List the scheduled tasks, the earliest first.

    These are the tasks with an ETA, a countdown or run_after, and the records of `send(after=...)`.
    """
    delayed = await _delay_topics(session, queue, topics)
    choice = scheduled.TaskChoice(name=name)
    reader = DelayTopics(session.target, only=choice.takes)
    found = await scheduled.list_scheduled(reader, delayed, choice, limit)
    session.show(found, lambda: scheduled_view(found.tasks, found.count), (task.id for task in found.tasks))
    session.warn(*found.gaps)


@noun.command(
    "cancel",
    task="cancel scheduled tasks",
    changes=True,
    previews=True,
    examples=[
        _CREATION,
        "kraft queues cancel --queue resize --task 'mail.*'",
        "kraft queues cancel --topic orders --all --execute",
    ],
)
async def cancel(
    session: Invocation,
    ids: Annotated[list[str] | None, typer.Argument(metavar="[ID]...", help="The tasks' ids")] = None,
    *,
    queue: Annotated[
        str | None,
        typer.Option(metavar="QUEUE", help="Only this queue's topics", autocompletion=complete_queues),
    ] = None,
    topics: _Topics = None,
    name: _TaskName = "",
    everything: Annotated[bool, typer.Option("--all", help="All tasks of --queue or --topic")] = False,
) -> None:
    """Cancel scheduled tasks permanently, by id or by name.

    Shows a preview unless --execute is given. The workers may keep running.
    """
    if everything == bool(ids or name):
        reason = "--all cannot be combined with ids or --task" if everything else "no task was specified"
        raise invalid(reason, "Pass ids or --task, or else --all. See `kraft queues scheduled`.")
    if everything and queue is None and not topics:
        raise invalid("--all needs --queue or --topic", "Pass --topic '*' for all topics.")
    target = session.target
    choice = scheduled.TaskChoice(frozenset(ids or ()), name)
    reader = DelayTopics(target, only=choice.takes)
    delayed = await _delay_topics(session, queue, topics)
    plan = session.previewed(await scheduled.plan_cancellation(reader, delayed, choice))
    session.warn(*plan.notes)
    if plan.tasks and session.proceeds(
        f"cancel {counted(len(plan.tasks), 'scheduled task')}", Impact.DESTROYS
    ):
        plan = await scheduled.apply_cancellation(reader, target, plan)
        session.done(f"cancelled {counted(len(plan.tasks), 'scheduled task')}")
        session.warn(*plan.notes)
    shown = (task.id for task in plan.tasks)
    session.show(plan, lambda: cancellation_view(plan, executed=not session.is_preview), shown)


@noun.command(
    "create",
    task="create queue {queue!r}",
    changes=True,
    examples=[_CREATION, "kraft queues create mail --topic orders --from end --deliveries 3 --backoff 5s"],
)
async def create(
    session: Invocation,
    queue: Annotated[str, typer.Argument(metavar="QUEUE", help="The new queue's name")],
    *,
    topics: Annotated[
        list[str],
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="A topic of tasks, or a pattern; can be repeated",
            autocompletion=complete_topics,
        ),
        TOPICS,
    ],
    start: Annotated[
        str,
        typer.Option("--from", metavar="POSITION", help="beginning, end, an offset, or a time like '2h ago'"),
    ] = "beginning",
    lock: _Lock = None,
    deliveries: _Deliveries = None,
    backoff: _Backoff = None,
    max_backoff: _MaxBackoff = None,
    dead_letter_topic: _DeadLetterTopic = None,
    no_dead_letters: Annotated[bool, typer.Option("--no-dead-letters", help="Drop failed tasks")] = False,
) -> None:
    """Create a queue, so that its tasks are counted even before a worker starts.

    The queue gets the settings of the SDK's queues: it skips aborted tasks, and writes failed tasks to
    dlq.QUEUE. Its topics keep their unfinished tasks.
    """
    goal = parse_goal(start, SystemClock().wall_ms())
    values = _settings(lock, deliveries, backoff, max_backoff, dead_letter_topic)
    if no_dead_letters:
        _refuse_dead_letter_topic(dead_letter_topic)
        values[settings.DEAD_LETTER_TOPIC] = ""
    plan = await changes.plan_queue(session.target, queue, topics, goal, values)
    await _apply(
        session, session.previewed(plan), "create", Impact.ADDS if not plan.opened_topic else Impact.ALTERS
    )


@noun.command(
    "alter",
    task="alter queue {queue!r}",
    changes=True,
    examples=[_CREATION, "kraft queues alter resize --lock 45s --deliveries 8 --backoff 1s"],
)
async def alter(
    session: Invocation,
    queue: _QueuePattern,
    *,
    lock: _Lock = None,
    deliveries: _Deliveries = None,
    backoff: _Backoff = None,
    max_backoff: _MaxBackoff = None,
    dead_letter_topic: _DeadLetterTopic = None,
    no_dead_letters: Annotated[
        bool, typer.Option("--no-dead-letters", help="Drop failed tasks from now on")
    ] = False,
) -> None:
    """Change a queue's settings while its workers run.

    `kraft configs set --group` changes the other settings.
    """
    values = _settings(lock, deliveries, backoff, max_backoff, dead_letter_topic)
    if no_dead_letters:
        _refuse_dead_letter_topic(dead_letter_topic)
        values[settings.DEAD_LETTER_TOPIC] = None
    plan = await changes.plan_queue_change(session.target, queue, values)
    await _apply(session, session.previewed(plan), "alter", Impact.ALTERS)


@noun.command(
    "dead-letters",
    task="read the dead letters of {queue!r}",
    examples=[_CREATION, "kraft queues dead-letters resize --last 5"],
)
async def show_dead_letters(
    session: Invocation,
    queue: _Queue,
    *,
    last: Annotated[int, typer.Option(metavar="N", help="The number of dead letters")] = 20,
) -> None:
    """Show a queue's latest failed tasks, with their errors.

    `--output json` has all tracebacks. `kraft consume` searches and exports the whole topic.
    """
    max_text = SCREEN_TEXT if session.output is OutputFormat.TABLE else None
    page = await dead_letters.latest_dead_letters(session.target, queue, last, max_text)
    tasks = (f"{letter.topic}-{letter.partition}@{letter.offset}" for letter in page.letters)
    session.show(page, lambda: dead_letters_view(page), tasks)


@noun.command(
    "replay",
    task="replay the dead letters of {queue!r}",
    changes=True,
    previews=True,
    examples=[_CREATION, "kraft queues replay resize --limit 1", "kraft queues replay resize --execute"],
)
async def replay(
    session: Invocation,
    queue: _QueuePattern,
    *,
    limit: Annotated[int | None, typer.Option(metavar="N", help="Only the oldest N dead letters")] = None,
    keep: Annotated[bool, typer.Option("--keep", help="Leave the dead letters in their topic")] = False,
    again: AgainOption = False,
    all_groups: AllGroupsOption = False,
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="Only the dead letters of this topic or pattern; can be repeated",
            autocompletion=complete_topics,
        ),
    ] = None,
) -> None:
    """Move dead letters back into the queue, as new tasks.

    Shows a preview unless --execute is given. The workers may keep running.
    """
    if not (topics or session.is_preview):
        await dead_letters.require_one_topic(session.target, queue)
    plan = session.previewed(
        await dead_letters.plan_dead_letter_replay(
            session.target,
            queue,
            limit=limit,
            keeps_letters=keep,
            again=again,
            all_groups=all_groups,
            only=topics or (),
        )
    )
    session.warn(*plan.notes)
    verb, letters = ("replay", plan.count) if plan.count else ("remove", plan.removed)
    if letters and session.proceeds(f"{verb} {counted(letters, 'dead letter')} of queue {queue}"):
        warned = plan.notes
        with counted_when_interrupted(session), session.progress("replaying", plan.count) as bar:
            plan = await dead_letters.apply_dead_letter_replay(session.target, plan, bar.update)
        session.done(f"replayed {counted(plan.count, 'dead letter')}")
        session.warn(*plan.notes[len(warned) :])
    session.show(plan, lambda: replay_view(plan, executed=not session.is_preview), [queue])


@noun.command(
    "purge",
    task="purge queue {queue!r}",
    changes=True,
    previews=True,
    examples=[_CREATION, "kraft queues purge resize --execute"],
)
async def purge(session: Invocation, queue: _QueuePattern) -> None:
    """Discard the unfinished tasks of a queue without workers.

    Shows a preview unless --execute is given. The records stay in their topics, and `kraft groups reset`
    returns to them. Scheduled tasks stay: `kraft queues cancel` cancels them.
    """
    plan = session.previewed(await changes.plan_purge(session.target, queue))
    amount = "the tasks" if plan.tasks is None else f"at most {counted(plan.tasks, 'task')}"
    tasks = f"{amount} of queue {queue}"
    if session.proceeds(f"discard {tasks}", Impact.DESTROYS):
        await apply_reset(session.target, plan.reset)
        session.done(f"discarded {tasks}")
    session.show(plan, lambda: session.finished.values() or [f"would discard {tasks}"], [queue])


@noun.command(
    "delete", task="delete queue {queue!r}", changes=True, examples=[_CREATION, "kraft queues delete resize"]
)
async def delete(session: Invocation, queue: _QueuePattern) -> None:
    """Delete a queue without workers.

    The topics, the dead letters and the settings stay, so the next worker may run finished tasks again.
    """
    group = await share_group(session.target, queue)
    changes.require_no_workers(group)
    plan = GroupDeletionPlan((group,), deletion_warnings(group))
    session.warn(*plan.warnings)
    what = f"queue {queue}" + (f" with {counted(group.lag, 'unfinished task')}" if group.lag else "")
    if session.proceeds(f"delete {what}", Impact.DESTROYS):
        await apply_group_deletion(session.target, plan)
        session.done(f"deleted {what}")
    session.show(plan, lambda: session.finished.values() or [f"would delete {what}"], [queue])


async def _delay_topics(
    session: Invocation, queue: str | None, topics: list[str] | None
) -> list[CachedTopic]:
    group = None if queue is None else await share_group(session.target, queue)
    session.warn(*await hidden_topics(session.target))
    return await scheduled.find_delay_topics(session.target, group, topics or ())


def _refuse_dead_letter_topic(name: str | None) -> None:
    if name is not None:
        raise invalid("--dead-letters and --no-dead-letters cannot be used together", "Pass one of them.")


def _settings(
    lock: str | None,
    deliveries: int | None,
    backoff: str | None,
    max_backoff: str | None,
    dead_letter_topic: str | None,
) -> dict[str, str | None]:
    """The given flags by Kafka's keys."""
    if dead_letter_topic == "":
        raise invalid("the topic's name is empty", "Name it like dlq.QUEUE.")
    durations = {settings.LOCK_DURATION: lock, settings.BACKOFF: backoff, settings.MAX_BACKOFF: max_backoff}
    given = {
        **{key: None if text is None else parse_duration_ms(text) for key, text in durations.items()},
        settings.DELIVERY_LIMIT: deliveries,
        settings.DEAD_LETTER_TOPIC: dead_letter_topic,
    }
    return {key: str(value) for key, value in given.items() if value is not None}


async def _apply(session: Invocation, plan: changes.QueuePlan, verb: str, impact: Impact) -> None:
    if session.proceeds(f"{verb} queue {plan.name}", impact):
        await changes.apply_queue_plan(session.target, plan)
        session.done(f"{verb.removesuffix('e')}ed queue {plan.name}")
    session.show(plan, lambda: plan_view(plan, executed=not session.is_preview), [plan.name])
