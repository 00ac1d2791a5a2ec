"""`kraft queues`: share groups as task queues, with their settings and dead letters."""

from __future__ import annotations

from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Annotated, Final

import typer
from msgspec.structs import replace

from cli.commands.clients.observing import OBSERVATION, observed
from cli.commands.clients.queue_views import dead_letters_view, list_view, plan_view, queue_view, replay_view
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
from kraft.admin.operations.groups.reset import apply_reset
from kraft.admin.operations.groups.reset_goals import parse_goal
from kraft.admin.operations.queues import changes, dead_letters, settings
from kraft.admin.operations.queues.figures import QueueList
from kraft.admin.operations.queues.listing import QueueReader, share_group, share_groups
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import parse_duration_ms
from kraft.admin.operations.visibility import hidden_groups
from kraft.process.clock import SystemClock

noun = Noun()

_PROGRESS: Final = "an end of its oldest task"
_CREATION: Final = "kraft queues create resize --topic orders --dead-letters dlq.resize"


class _Order(StrEnum):
    NAME = "name"
    DEPTH = "depth"
    OLDEST = "oldest"


async def _names(session: Invocation) -> set[str]:
    found = await share_groups(session.target, lag=False)
    session.warn(*await hidden_groups(session.target), *found.gaps)
    return {each.group_id for each in found.groups}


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
    str, typer.Option(metavar="DURATION", help="Time to wait for the end of a task that may be stuck")
]
_Lock = Annotated[
    str | None,
    typer.Option(
        "--lock", metavar="DURATION", help="Time after which a silent worker's task is delivered again"
    ),
]
_Deliveries = Annotated[
    int | None, typer.Option("--deliveries", metavar="N", help="Deliveries after which a task has failed")
]
_Backoff = Annotated[
    str | None,
    typer.Option("--backoff", metavar="DURATION", help="Pause before a redelivery, which doubles each time"),
]
_MaxBackoff = Annotated[
    str | None, typer.Option("--max-backoff", metavar="DURATION", help="The longest pause")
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


@noun.command("list", task="list the queues", examples=["kraft queues list --sort oldest"])
async def list_queues(
    session: Invocation,
    pattern: Annotated[str, typer.Argument(metavar="PATTERN", help="Only names like 'mail-*'")] = "*",
    *,
    sort: Annotated[_Order, typer.Option(help="The order; the largest number comes first")] = _Order.NAME,
    observe: _Observe = OBSERVATION,
) -> None:
    """List queues with their depth, oldest task, tasks in flight, redeliveries and dead letters.

    A queue is a share group. A dash marks a number that the cluster does not report.
    """
    target, observe_ms = session.target, parse_duration_ms(observe)
    found = await share_groups(target, where=lambda name: fnmatchcase(name, pattern))
    groups = await observed(
        session, found.groups, observe_ms * (session.output is not OutputFormat.NAME), _PROGRESS
    )
    neighbours = () if pattern == "*" else (await share_groups(target, lag=False)).groups
    listed = await QueueReader(target).listed(replace(found, groups=tuple(groups)), neighbours)
    queues, gaps = list(listed.queues), await hidden_groups(target) + listed.gaps
    if sort is not _Order.NAME:
        queues.sort(key=lambda each: -((each.depth if sort is _Order.DEPTH else each.oldest_ms) or 0))
    session.show(QueueList(tuple(queues), gaps), lambda: list_view(queues), (each.name for each in queues))
    session.warn(*gaps)


@noun.command(
    "describe", task="describe queue {queue!r}", examples=[_CREATION, "kraft queues describe resize"]
)
async def describe(session: Invocation, queue: _Queue, *, observe: _Observe = OBSERVATION) -> None:
    """Show a queue's tasks in each partition, its settings, and its workers."""
    target, observe_ms = session.target, parse_duration_ms(observe)
    groups = await observed(session, [await share_group(target, queue)], observe_ms, _PROGRESS)
    (found,) = await QueueReader(target).read(groups, (await share_groups(target, lag=False)).groups)
    session.show(found, lambda: queue_view(found), [queue])
    session.warn(*found.gaps)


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
) -> None:
    """Create a queue, which counts its tasks before a worker has run."""
    goal, values = (
        parse_goal(start, SystemClock().wall_ms()),
        _settings(lock, deliveries, backoff, max_backoff, dead_letter_topic),
    )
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

    `kraft configs set --group` changes the other keys.
    """
    values = _settings(lock, deliveries, backoff, max_backoff, dead_letter_topic)
    if no_dead_letters:
        if dead_letter_topic is not None:
            raise invalid("--dead-letters and --no-dead-letters contradict each other", "Pass one of them.")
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
    """Show a queue's latest failed tasks, with the reasons.

    `kraft consume` searches and exports the whole topic.
    """
    max_text = SCREEN_TEXT if session.output is OutputFormat.TABLE else None
    page = await dead_letters.latest_dead_letters(session.target, queue, last, max_text)
    tasks = (f"{each.topic}-{each.partition}@{each.offset}" for each in page.letters)
    session.show(page, lambda: dead_letters_view(page), tasks)
    session.warn(*page.notes)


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
            session.target, queue, limit=limit, keeps_letters=keep, only=topics or ()
        )
    )
    session.warn(*plan.notes)
    if plan.count and session.proceeds(f"replay {counted(plan.count, 'dead letter')} of queue {queue}"):
        with counted_when_interrupted(session), session.progress("replaying", plan.count) as bar:
            plan = await dead_letters.apply_dead_letter_replay(session.target, plan, bar.update)
        session.done(f"replayed {counted(plan.count, 'dead letter')}")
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
    returns to them.
    """
    plan = session.previewed(await changes.plan_purge(session.target, queue))
    tasks = f"{'the tasks' if plan.tasks is None else counted(plan.tasks, 'task')} of queue {queue}"
    if session.proceeds(f"discard {tasks}", Impact.DESTROYS):
        await apply_reset(session.target, plan.reset)
        session.done(f"discarded {tasks}")
    session.show(plan, lambda: session.finished.values() or [f"would discard {tasks}"], [queue])


@noun.command(
    "delete", task="delete queue {queue!r}", changes=True, examples=[_CREATION, "kraft queues delete resize"]
)
async def delete(session: Invocation, queue: _QueuePattern) -> None:
    """Delete a queue without workers.

    The topics, the dead letters and the settings stay.
    """
    group = await share_group(session.target, queue)
    changes.require_no_workers(group)
    plan = GroupDeletionPlan((group,))
    what = f"queue {queue}" + (f" with {counted(group.lag, 'unfinished task')}" if group.lag else "")
    if session.proceeds(f"delete {what}", Impact.DESTROYS):
        await apply_group_deletion(session.target, plan)
        session.done(f"deleted {what}")
    session.show(plan, lambda: session.finished.values() or [f"would delete {what}"], [queue])


def _settings(
    lock: str | None,
    deliveries: int | None,
    backoff: str | None,
    max_backoff: str | None,
    dead_letter_topic: str | None,
) -> dict[str, str | None]:
    """The given flags by Kafka's keys."""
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
