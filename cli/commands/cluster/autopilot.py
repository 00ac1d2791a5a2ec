"""`kraft autopilot`: what the cluster does by itself, and why; `pause`, `resume` and `release`."""

from collections.abc import Iterator, Sequence
from typing import Annotated, Final

import typer

from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import TopicPattern
from cli.terminal.tables import Block, Cell, Heading, Styled, Table, count, ids, size
from kafkawire.private.autopilot import AutopilotStatus, PilotedMove, PilotedNode
from kraft.admin.operations.cluster.autopilot import describe_autopilot, pause_autopilot, release_topic
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.lookup import require_topics
from kraft.admin.operations.units import format_size, format_time

SHOWN_ROWS: Final = 10
_STYLES: Final = {
    "resting": "bold green",
    "working": "bold cyan",
    "waiting": "bold yellow",
    "paused": "bold yellow",
    "off": "bold",
    "down": "bold red",
    "lost": "bold red",
    "draining": "yellow",
}

noun = Noun()


@noun.command(task="describe the autopilot", examples=["kraft autopilot"])
async def autopilot(
    session: Invocation,
    everything: Annotated[
        bool, typer.Option("--all", help=f"Show more than {SHOWN_ROWS} rows of each list")
    ] = False,
) -> None:
    """Show what the autopilot does, why, and what it would do next."""
    status = await describe_autopilot(session.target)
    session.show(status, lambda: _view(status, None if everything else SHOWN_ROWS), [status.state])


@noun.command("pause", task="pause the autopilot", changes=True, examples=["kraft autopilot pause"])
async def pause(session: Invocation) -> None:
    """Pause the autopilot and any drains. Running moves still finish."""
    if not await _proceeds(session, "pause the autopilot"):
        return
    await pause_autopilot(session.target, paused=True)
    session.show(
        {"is_paused": True}, lambda: ["Paused the autopilot. `kraft autopilot resume` ends the pause."]
    )


@noun.command("resume", task="resume the autopilot", changes=True, examples=["kraft autopilot resume"])
async def resume(session: Invocation) -> None:
    """Resume the autopilot."""
    if not await _proceeds(session, "resume the autopilot"):
        return
    await pause_autopilot(session.target, paused=False)
    session.show({"is_paused": False}, lambda: ["Resumed the autopilot."])


@noun.command(
    "release", task="release topic {topic!r}", changes=True, examples=["kraft autopilot release orders"]
)
async def release(session: Invocation, topic: TopicPattern) -> None:
    """Let the autopilot move a topic's manually assigned replicas."""
    await require_topics(session.target, [topic])
    line = f"would release topic {topic}"
    if await _proceeds(session, f"release topic {topic!r}"):
        await release_topic(session.target, topic)
        session.done(f"released topic {topic}")
        line = f"The autopilot may now move all replicas of {topic}."
    session.show({"topic": topic}, lambda: [line], [topic])


async def _proceeds(session: Invocation, action: str) -> bool:
    """The gate before a change. A preview also fails on a cluster without an autopilot."""
    if session.is_preview:
        await describe_autopilot(session.target)
    return session.proceeds(action)


def _view(status: AutopilotStatus, limit: int | None) -> Iterator[Block]:
    yield [Styled(status.state, _STYLES[status.state]), f": {status.summary}"]
    yield ""
    yield Table(
        ("node", "state", "vote", "rack", "replicas", "leaders", "size", "disk"), map(_row, status.nodes)
    )
    if status.running:
        yield Heading(f"Moving, at up to {format_size(status.bytes_per_second)}/s for each broker")
        yield from _moves(status.running, limit)
    if status.planned or status.steps:
        yield Heading("Next" if status.state in ("working", "waiting") else "Next actions")
        yield from status.steps
        yield from _moves(status.planned, limit)
    if status.waits or status.obstacles:
        yield Heading("Waiting")
        yield from (*status.waits, *(obstacle.text for obstacle in status.obstacles))
    if status.history:
        yield Heading(f"Done by controller {status.controller_id}")
        yield from (f"{format_time(event.time_ms)}  {event.text}" for event in status.history[:limit])


def _row(node: PilotedNode) -> tuple[Cell, ...]:
    disk = None if node.disk_used is None else Styled(f"{node.disk_used:.0%}", is_quantity=True)
    state = Styled(node.state, _STYLES.get(node.state, ""))
    vote = None if node.vote == "none" else node.vote
    return (
        node.node_id,
        state,
        vote,
        node.rack,
        count(node.replicas),
        count(node.leaders),
        size(node.bytes if node.is_size_known else None),
        disk,
    )


def _moves(moves: Sequence[PilotedMove], limit: int | None) -> Iterator[Block]:
    shown = moves[:limit]
    if shown:
        rows = (
            (
                move.topic,
                move.partition,
                ids(move.before),
                ids(move.after),
                size(move.to_copy - move.copied if move.is_size_known else None),
                move.why,
            )
            for move in shown
        )
        yield Table(("topic", "partition", "from", "to", "to copy", "why"), rows)
    if len(moves) > len(shown):
        yield f"and {counted(len(moves) - len(shown), 'more partition')}"
