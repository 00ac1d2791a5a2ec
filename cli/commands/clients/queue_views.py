"""The tables of `kraft queues`, and the cells that `kraft top` shares."""

from collections.abc import Iterator, Sequence

from cli.commands.clients.group_views import members_table, offset_cell, without_blanks
from cli.commands.cluster.config_views import change_table
from cli.commands.records.rendering import RecordLayout
from cli.terminal.tables import Block, Cell, Fields, Heading, Remark, Styled, Table, age, bound, count
from kraft.admin.operations.configs.changes import ConfigPlan
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.queues.changes import QueuePlan
from kraft.admin.operations.queues.dead_letters import DeadLetterPage, LetterReplay
from kraft.admin.operations.queues.depths import DepthList, TopicDepth
from kraft.admin.operations.queues.figures import NO_WORKERS, QueueDetails
from kraft.admin.operations.queues.scheduled import ScheduledTask, TaskCancellation
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_config_value, format_time
from kraft.process.clock import SystemClock
from kraft.sdk.flows.replay.destinations import superseded_text

_PREVIEWED_TASKS = 20


def sum_cell(queue: QueueDetails, number: int | None) -> Styled:
    """A sum that lacks partitions is marked as a lower bound."""
    return bound(">=", count(number), queue.is_partial)


def depth_cell(queue: QueueDetails) -> Styled:
    """The depth; an upper bound if it may count transaction markers."""
    if queue.depth_is_maximum:
        return bound("~" if queue.is_partial else "<=", count(queue.depth), True)
    return sum_cell(queue, queue.depth)


def oldest_cell(queue: QueueDetails | TopicDepth) -> Styled:
    """The age of the oldest task; a lower bound if some ages are unknown."""
    return bound(">=", age(queue.oldest_ms), queue.oldest_is_partial)


def dead_letters_cell(queue: QueueDetails) -> Styled:
    """The number of dead letters; an upper bound in a topic of several queues."""
    if (dlq := queue.dead_letters) is None:
        return Styled("off", "dim", is_quantity=True) if queue.are_settings_known else count(None)
    return bound("<=", count(dlq.count, "yellow" if dlq.count else ""), dlq.is_shared and bool(dlq.count))


def queue_note(queue: QueueDetails) -> Styled | None:
    """The marks of a queue; red unless the queue only lacks workers."""
    if not queue.note:
        return None
    return Styled(queue.note, "yellow" if queue.note == NO_WORKERS else "bold red")


def totals(queue: QueueDetails) -> dict[str, Cell]:
    """The figures of a queue by their labels. A figure that does not apply is left out."""
    dlq = queue.dead_letters
    optional = {
        "of the last hour": count(dlq.recent) if dlq and dlq.count else None,
        "backing off": sum_cell(queue, queue.backing_off) if queue.backing_off else None,
        "awaiting dead letter": sum_cell(queue, queue.awaiting_dead_letter)
        if queue.awaiting_dead_letter
        else None,
        "note": queue_note(queue),
        "problem": Styled(dlq.problem, "red") if dlq and dlq.problem else None,
    }
    return {
        "workers": count(queue.workers),
        "depth": depth_cell(queue),
        "oldest": oldest_cell(queue),
        "in flight": sum_cell(queue, queue.in_flight),
        "redeliveries": sum_cell(queue, queue.redeliveries),
        "failed": sum_cell(queue, queue.failed),
        "dead letters": dead_letters_cell(queue),
        **{label: cell for label, cell in optional.items() if cell is not None},
    }


def list_view(queues: Sequence[QueueDetails]) -> Iterator[Block]:
    """A row for each queue."""
    rows = (
        (
            queue.name,
            count(queue.workers),
            depth_cell(queue),
            oldest_cell(queue),
            sum_cell(queue, queue.in_flight),
            sum_cell(queue, queue.redeliveries),
            dead_letters_cell(queue),
            ",".join(queue.topics) or None,
            queue_note(queue),
        )
        for queue in queues
    )
    header = (
        "queue",
        "workers",
        "depth",
        "oldest",
        "in flight",
        "redeliveries",
        "dead letters",
        "topics",
        "note",
    )
    yield without_blanks(Table(header, rows, Remark("no queues"), ("topics", "redeliveries")), "note")


def queue_view(queue: QueueDetails) -> Iterator[Block]:
    """A queue, its partitions, its settings and its workers."""
    yield Fields({"queue": queue.name, **totals(queue)})
    yield Heading("Partitions")
    rows = (
        (
            partition.topic,
            partition.partition,
            offset_cell(partition.start_offset),
            offset_cell(partition.end_offset),
            bound("<=", count(partition.depth), partition.may_count_markers),
            age(partition.oldest_ms),
            count(partition.in_flight),
            count(partition.redeliveries),
            count(partition.workers),
            Styled("stuck", "bold red") if partition.stuck else None,
        )
        for partition in queue.partitions
    )
    header = (
        "topic",
        "partition",
        "start",
        "end",
        "depth",
        "oldest",
        "in flight",
        "redeliveries",
        "workers",
        "note",
    )
    yield without_blanks(
        Table(header, rows, Remark("no partitions"), ("end", "workers", "redeliveries")), "note"
    )
    if queue.settings:
        yield Heading("Settings")
        yield Fields({key: format_config_value(key, value) or None for key, value in queue.settings.items()})
    if queue.members:
        yield Heading("Workers")
        yield without_blanks(members_table(queue.members), "instance")


def depth_view(found: DepthList) -> Iterator[Block]:
    """A row for each topic of each queue."""
    rows = (
        (
            topic.queue,
            topic.topic,
            count(topic.waiting),
            count(topic.running),
            count(topic.scheduled),
            count(topic.due),
            count(topic.backlog),
            oldest_cell(topic),
        )
        for topic in found.topics
    )
    header = ("queue", "topic", "waiting", "running", "scheduled", "due", "backlog", "oldest")
    yield Table(header, rows, Remark("no queues"), ("oldest", "due"))


def scheduled_view(tasks: Sequence[ScheduledTask], total: int) -> Iterator[Block]:
    """A row for each of the earliest tasks of `total` tasks."""
    now_ms = SystemClock().wall_ms()
    rows = (
        (
            task.id,
            format_time(task.due_ms),
            format_age(task.due_ms - now_ms) if task.due_ms > now_ms else Styled("due", "yellow"),
            task.topic,
            task.priority or None,
            task.name or task.excerpt,
        )
        for task in tasks
    )
    table = Table(
        ("id", "time", "in", "topic", "priority", "task"), rows, Remark("no scheduled tasks"), ("time",)
    )
    yield without_blanks(table, "priority", "task")
    if total > len(tasks):
        yield Remark(f"and {counted(total - len(tasks), 'later task')}")


def cancellation_view(plan: TaskCancellation, *, executed: bool) -> Iterator[Block]:
    """The earliest tasks, and their number."""
    shown = plan.tasks[:_PREVIEWED_TASKS]
    verb = "cancelled" if executed else "would cancel"
    yield from scheduled_view(shown, len(shown))
    if shown:
        part = f", of which these are the earliest {len(shown)}" * (len(shown) < len(plan.tasks))
        yield f"{verb} {counted(len(plan.tasks), 'scheduled task')}{part}"


def plan_view(plan: QueuePlan, *, executed: bool) -> Iterator[Block]:
    """The settings that change, and a line for each other step."""
    create, make = ("created", "made") if executed else ("would create", "would make")
    if plan.settings:
        yield change_table(ConfigPlan(ConfigScope.GROUP, plan.settings))
    if plan.new_topic:
        yield f"{create} topic {plan.new_topic} for dead letters"
    if plan.opened_topic:
        yield f"{make} topic {plan.opened_topic} accept dead letters"
    for topic in plan.keeping_topics:
        yield f"{make} topic {topic} keep its unfinished tasks"
    if plan.starts:
        tasks = counted(sum(start.lag for start in plan.starts) + plan.priority_tasks, "task")
        yield f"{create} queue {plan.name}, with at most {tasks} in {counted(len(plan.starts), 'partition')}"


def dead_letters_view(page: DeadLetterPage) -> Iterator[Block]:
    """A row for each dead letter, and the traceback of the latest dead letter."""
    text = RecordLayout(None).value
    rows = (
        (
            format_time(letter.timestamp),
            f"{letter.topic}-{letter.partition}@{letter.offset}" if letter.topic else None,
            count(letter.deliveries),
            f"(replayed) {letter.error or letter.reason}"
            if letter.replayed
            else letter.error or letter.reason,
            text(letter.key),
            text(letter.value),
        )
        for letter in page.letters
    )
    header = ("time", "task", "deliveries", "reason", "key", "value")
    yield Table(header, rows, Remark("no dead letters"), ("time", "deliveries", "key"))
    if page.letters and (latest := page.letters[-1]).traceback:
        yield Heading(f"Traceback of the latest task, {latest.topic}-{latest.partition}@{latest.offset}")
        yield from latest.traceback.splitlines()


def replay_view(plan: LetterReplay, *, executed: bool) -> Iterator[Block]:
    """A line for each destination, and for the removal."""
    send, remove = ("sent", "removed") if executed else ("would send", "would remove")
    if not plan.count:
        yield f"{plan.topic} has no dead letter to replay"
    for topic, tasks in plan.destinations.items():
        yield f"{send} {counted(tasks, 'task')} to {topic} again"
    if plan.audience and not executed:
        yield plan.audience
    if plan.replayed and not plan.again:
        yield f"{counted(plan.replayed, 'dead letter')} replayed before; --again repeats a replay"
    if plan.superseded:
        yield superseded_text(plan.superseded)
    if plan.removed:
        yield f"{remove} {counted(plan.removed, 'dead letter')} from {plan.topic}"
