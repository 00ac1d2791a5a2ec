"""`kraft elect`: preferred and unclean leader elections."""

from typing import Annotated

import typer

from cli.commands.cluster.options import ChosenTopics
from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Cell, Styled, Table
from kraft.admin.operations.backups.elections import uploaded_records_at_stake
from kraft.admin.operations.cluster.elections import (
    NONE_ALIVE,
    ElectionPlan,
    apply_elections,
    missing_disk_warnings,
    plan_elections,
    restart_empty_advice,
)
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.visibility import hidden_topics

noun = Noun()


@noun.command(
    task="elect leaders",
    changes=True,
    previews=True,
    examples=[
        "kraft elect",
        "kraft elect --topic orders --execute",
        "kraft elect --unclean --topic orders --partition 0",
    ],
)
async def elect(
    session: Invocation,
    topics: ChosenTopics = None,
    partitions: Annotated[
        list[int] | None, typer.Option("--partition", metavar="N", help="A partition; can be repeated")
    ] = None,
    unclean: Annotated[
        bool,
        typer.Option("--unclean", help="Let any live replica lead an offline partition; may lose records"),
    ] = False,
) -> None:
    """Elect the preferred leader of each partition, by default in all topics.

    Shows a preview unless --execute is given.
    """
    plan = await plan_elections(session.target, topics or (), partitions or (), unclean=unclean)
    plan = session.previewed(plan)
    if not topics:
        session.warn(*await hidden_topics(session.target))
    if unclean and plan.possible:
        session.warn("an unclean election loses the records that the new leader lacks")
        session.warn(*await missing_disk_warnings(session.target, plan.possible))
        session.warn(*await uploaded_records_at_stake(session.target, plan.possible))
    action = f"elect {counted(len(plan.possible), 'leader')}"
    execute = not session.is_preview
    if plan.possible and session.proceeds(action, Impact.DESTROYS if unclean else Impact.ALTERS):
        plan = await apply_elections(session.target, plan)
        session.done(f"elected {counted(len(plan.possible), 'leader')}")
    session.show(
        plan,
        lambda: [_table(plan, execute)],
        [f"{election.topic}-{election.partition}" for election in plan.possible],
    )
    if execute and (failed := len(plan.elections) - len(plan.possible)):
        advice = "See `kraft doctor`."
        if any(election.obstacle == NONE_ALIVE for election in plan.elections):
            advice = f"Start a broker of each partition. {restart_empty_advice('BROKER')}"
        raise OperationError(FailureKind.CONFLICT, f"{counted(failed, 'election')} failed", advice)


def _table(plan: ElectionPlan, is_done: bool) -> Table:
    rows: list[list[Cell]] = []
    for election in plan.elections:
        state: Cell
        if election.obstacle:
            state = Styled(election.obstacle, "red")
        else:
            state = "elected" if is_done else "ready"
        leaders = [None if leader < 0 else leader for leader in (election.before, election.after)]
        rows.append([election.topic, election.partition, *leaders, state])
    empty = f"Every partition has {'a' if plan.unclean else 'its preferred'} leader."
    return Table(("topic", "partition", "old leader", "new leader", "state"), rows, empty)
