"""`kraft quorum`: the controllers and their progress in the metadata log; `add` and `remove` change them."""

from collections.abc import Iterator
from typing import Annotated

import typer

from cli.frame.changes import Impact
from cli.frame.execution import DEGRADED
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Cell, Fields, Styled, Table, count
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.autopilot import is_autopilot_on
from kraft.admin.operations.cluster.quorum import QuorumNode, QuorumOverview, describe_quorum
from kraft.admin.operations.cluster.voters import plan_addition, plan_removal, promote_learner, remove_voter
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_duration

noun = Noun()

ControllerId = Annotated[int, typer.Argument(metavar="ID", min=0, max=2**31 - 1, help="The controller's id")]


@noun.command(task="describe the quorum", examples=["kraft quorum"])
async def quorum(session: Invocation) -> int:
    """Show the active controller, and how far each node is behind in the metadata log.

    A learner is a controller without a vote, and an observer is a broker. Exit status 3 if a voter is down.
    """
    state = await describe_quorum(session.target)
    session.show(state, lambda: _view(state), [voter.node_id for voter in state.voters])
    return DEGRADED if any(voter.state == "down" for voter in state.voters) else 0


@noun.command(
    "add",
    task="add controller {controller} to the voters",
    changes=True,
    examples=["kraft quorum add 102  # needs a learner"],
)
async def add(
    session: Invocation,
    controller: ControllerId,
    address: Annotated[
        str | None,
        typer.Option(metavar="HOST:PORT", help="The controller's listener; only Apache Kafka needs it"),
    ] = None,
) -> None:
    """Make a running controller a voter, once it has caught up."""
    learner = await plan_addition(session.target, controller, address)
    if session.proceeds(f"add controller {controller} to the voters", Impact.ADDS):
        _report(session, await promote_learner(session.target, learner), f"Added controller {controller}")


@noun.command(
    "remove",
    task="remove controller {controller} from the voters",
    changes=True,
    examples=["kraft quorum remove 102  # needs a second voter"],
)
async def remove(session: Invocation, controller: ControllerId) -> None:
    """Remove a controller from the voters, whether it is running or not.

    Refused if the other voters would have no live majority.
    """
    voter = await plan_removal(session.target, controller)
    left = len((await describe_quorum(session.target)).voters) - 1
    if left % 2 == 0 and await is_autopilot_on(session.target):
        session.warn(
            shell_safe(
                t"the autopilot keeps 1, 3 or 5 voters. Unless another controller takes its place, "
                t"it may leave {counted(left - 1, 'voter')}. "
                t"`kraft quorum add {controller}` undoes the removal."
            )
        )
    if session.proceeds(f"remove controller {controller}", Impact.DESTROYS):
        _report(session, await remove_voter(session.target, voter), f"Removed controller {controller}")


def _report(session: Invocation, state: QuorumOverview, change: str) -> None:
    voters = [voter.node_id for voter in state.voters]
    line = f"{change}. Voters: {', '.join(map(str, voters))}; {state.spare_voters or 'none'} may fail."
    session.show(state, lambda: [line], voters)


def _view(state: QuorumOverview) -> Iterator[Block]:
    yield Fields(
        {
            "active controller": state.leader_id,
            "epoch": state.epoch,
            "high watermark": state.high_watermark,
            "may still fail": f"{state.spare_voters} of {counted(len(state.voters), 'controller')}",
        }
    )
    yield ""
    voters = {voter.node_id for voter in state.voters}
    learners = [observer for observer in state.observers if observer.state == "learner"]
    brokers = [
        observer
        for observer in state.observers
        if observer.state != "learner" and observer.node_id not in voters
    ]
    columns = ("node", "state", "log end", "behind", "last fetch", "address")
    yield Table(columns, map(_row, (*state.voters, *learners, *brokers)))


def _row(node: QuorumNode) -> tuple[Cell, ...]:
    state = Styled(node.state, {"active": "bold green", "down": "bold red"}.get(node.state, ""))
    fetched = (
        None if node.silent_ms is None or node.state == "active" else f"{format_duration(node.silent_ms)} ago"
    )
    return node.node_id, state, count(node.log_end_offset), count(node.lag), fetched, node.address
