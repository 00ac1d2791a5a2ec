"""`kraft reassign`: plan, apply, status, wait and cancel."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Final

import typer

from cli.commands.cluster.log_dir_moves import execute_moves as execute_directory_moves
from cli.commands.cluster.options import ChosenTopics, Throttle, throttle_rate
from cli.commands.cluster.reassign_views import move_names, plan_view, status_view
from cli.frame.changes import Impact
from cli.frame.completion import complete_brokers
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.documents import as_json
from kafkawire.codec.text_files import NotTextError, decode_text
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.autopilot import is_autopilot_on
from kraft.admin.operations.cluster.elections import ElectionPlan, apply_elections, plan_elections
from kraft.admin.operations.cluster.log_dir_changes import plan_homes
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.reassignment.moving import cancel_moves, follow_moves, start_moves, without_source
from kraft.admin.operations.reassignment.placement import Balance, PlacementGoal
from kraft.admin.operations.reassignment.plan_files import PlanFile, parse_plan_file, plan_file
from kraft.admin.operations.reassignment.plans import (
    ReassignmentPlan,
    plan_reassignment,
    plan_replicas,
    require_planned_replicas,
)
from kraft.admin.operations.reassignment.status import (
    MoveList,
    PartitionMove,
    measure_moves,
    ongoing_moves,
    topics_of,
)
from kraft.admin.operations.reassignment.throttling import (
    describe_throttles,
    release_throttles,
    throttle_moves,
    throttle_warnings,
)
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.topics.lookup import require_topics
from kraft.admin.operations.visibility import hidden_topics

_WAIT_OR_CANCEL: Final = (
    "`kraft reassign wait` waits for it and removes throttles, `kraft reassign cancel` stops it"
)
_SAVE_EXAMPLE: Final = "kraft reassign plan --topic orders --by size --save plan.json"

_Elect = Annotated[
    bool, typer.Option("--elect", help="Afterwards elect the preferred leaders of the moved partitions")
]

noun = Noun()


@noun.command(
    "plan",
    task="reassign partitions",
    changes=True,
    previews=True,
    examples=[
        "kraft reassign plan --topic orders --replication-factor 3",
        _SAVE_EXAMPLE,
        "kraft reassign plan --drain 4 --throttle 50MB --execute  # needs a fourth broker",
    ],
)
async def plan_moves(
    session: Invocation,
    *,
    topics: ChosenTopics = None,
    by: Annotated[
        Balance | None, typer.Option(metavar="MEASURE", help="Balance by count, size or rack")
    ] = None,
    drain: Annotated[
        list[int] | None,
        typer.Option(
            metavar="BROKER",
            help="Move all replicas off a broker; can be repeated",
            autocompletion=complete_brokers,
        ),
    ] = None,
    replication_factor: Annotated[
        int | None, typer.Option(metavar="N", min=1, help="The new number of replicas")
    ] = None,
    save: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write the plan in Kafka's JSON format")
    ] = None,
    throttle: Throttle = None,
    elect: _Elect = False,
) -> None:
    """Plan the moves that balance the brokers, drain a broker, or change the replication factor.

    By default, balances the number of replicas of all topics. Every plan respects racks.
    Shows a preview unless --execute is given. A drain ends with the elections of --elect.
    """
    rate = throttle_rate(throttle)
    if replication_factor and not topics:
        raise invalid("--replication-factor needs topics", "Pass --topic.")
    balance = by or (None if drain or replication_factor else Balance.COUNT)
    goal = PlacementGoal(balance, frozenset(drain or ()), replication_factor)
    plan = await plan_reassignment(session.target, goal, topics or ())
    if not topics:
        session.warn(*await hidden_topics(session.target))
    if (seen := session.previewed(plan)) is not plan:
        await require_planned_replicas(session.target, seen.moves)
        plan = await plan_replicas(session.target, {move.key: move.after for move in seen.moves})
    if save is not None:
        _write(save, _document(plan))
    await _show(session, plan, rate)
    session.warn(*map(_drain_warning, drain or ()))
    elect = elect or bool(drain)
    if plan.moves and save and session.is_preview:
        words = [str(save), *(("--throttle", throttle) if throttle else ()), *(["--elect"] if elect else [])]
        session.note(
            shell_safe(t"This is a preview. Run `kraft reassign apply {words}` to move the replicas.")
        )
    elif plan.moves and _may_move(session, plan.moves):
        await execute_moves(session, plan.moves, rate, elect=elect)


def _drain_warning(broker: int) -> str:
    return shell_safe(
        t"new topics may still get replicas on broker {broker}. `kraft brokers drain {broker}` prevents "
        t"that on kraft-node, and `kraft log-dirs cordon {broker} --all` on a recent Apache Kafka."
    )


@noun.command(
    "apply",
    task="apply {file}",
    changes=True,
    examples=[_SAVE_EXAMPLE, "kraft reassign apply plan.json --throttle 50MB --rollback undo.json"],
)
async def apply(
    session: Invocation,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A plan in Kafka's JSON format; - is stdin")],
    *,
    throttle: Throttle = None,
    rollback: Annotated[
        Path | None, typer.Option(metavar="FILE", help="First write the plan that undoes this plan")
    ] = None,
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Return once the moves have started")] = False,
    elect: _Elect = False,
) -> None:
    """Move replicas as a plan says, show the progress, and remove the throttle at the end.

    After Ctrl-C, the moves continue in the cluster.
    """
    rate = throttle_rate(throttle)
    wanted = session.previewed(parse_plan_file(_read(session, file)))
    plan = await plan_replicas(session.target, wanted.replicas)
    within_brokers = await plan_homes(session.target, wanted.homes)
    if no_wait and plan.moves and (wanted.homes or elect):
        raise invalid("log directories and --elect must wait for the moves", "Leave out --no-wait.")
    if rollback is not None and rollback.exists():
        raise invalid(
            f"{rollback} exists, and may be the rollback plan of an earlier run", "Choose another name."
        )
    await _show(session, plan, rate)
    for (broker, path), keys in wanted.homes.items():
        session.note(f"Broker {broker} will keep {counted(len(keys), 'replica')} in {path}.")
    may_move = bool(plan.moves) and _may_move(session, plan.moves)
    if rollback is not None and not session.is_preview:
        _write(rollback, plan_file({move.key: move.before for move in plan.moves}))
    if may_move:
        await execute_moves(session, plan.moves, rate, wait=not no_wait, elect=elect)
        within_brokers = await plan_homes(session.target, wanted.homes)
    for moves in within_brokers:
        await execute_directory_moves(session, moves, rate, wait=not no_wait)


@noun.command("status", task="list the reassignments", examples=["kraft reassign status"])
async def status(session: Invocation, topics: ChosenTopics = None) -> None:
    """Show the progress of each moving partition, and the throttles."""
    found = await _ongoing(session, topics)
    throttles = await describe_throttles(session.target)
    document = {"moves": found.moves, "throttles": throttles, "gaps": found.gaps}
    session.show(document, lambda: status_view(found.moves, throttles), move_names(found.moves))
    session.warn(*found.gaps)
    if throttles.topics and not found.moves:
        session.note("`kraft reassign wait` removes the throttles of finished moves.")


@noun.command(
    "wait",
    task="wait for the reassignment",
    changes=True,
    examples=["kraft reassign wait --topic orders --throttle 100MB"],
)
async def wait_for_moves(session: Invocation, topics: ChosenTopics = None, throttle: Throttle = None) -> None:
    """Wait for the moves to finish, and remove their throttles. --throttle changes the rate first."""
    rate = throttle_rate(throttle)
    moves = (await _ongoing(session, topics)).moves
    if moves and rate is not None:
        session.warn(*await throttle_warnings(session.target, moves))
        proceeds = session.proceeds("change the throttle")
    else:
        proceeds = await _may_release(session, topics, f"wait for {counted(len(moves), 'move')}")
    if not proceeds:
        return
    if moves:
        session.done(f"the reassignment continues in the cluster: {_WAIT_OR_CANCEL}", key="moves")
        if rate is not None:
            await throttle_moves(session.target, moves, rate)
    await _finish(session, moves, topics or ())
    session.show(
        MoveList(moves), lambda: [] if moves else ["No reassignment is in progress."], move_names(moves)
    )


@noun.command(
    "cancel", task="cancel the reassignment", changes=True, examples=["kraft reassign cancel --topic orders"]
)
async def cancel(session: Invocation, topics: ChosenTopics = None) -> None:
    """Return the moving partitions to their former replicas, and remove their throttles.

    Partitions that have finished their move stay on their new brokers.
    """
    found = await _ongoing(session, topics)
    moves = counted(len(found.moves), "move")
    action = f"cancel {moves}"
    if not (session.proceeds(action) if found.moves else await _may_release(session, topics, action)):
        return
    if found.moves:
        await cancel_moves(session.target, found.moves)
        session.done(f"cancelled {moves}")
    await _release(session, topics or ())
    line = f"Cancelled {moves}." if found.moves else "No reassignment is in progress."
    session.show(found, lambda: [line], move_names(found.moves))


async def _ongoing(session: Invocation, topics: list[str] | None) -> MoveList:
    await require_topics(session.target, topics or ())
    return await measure_moves(session.target, await ongoing_moves(session.target, topics or ()))


def _may_move(session: Invocation, moves: Sequence[PartitionMove]) -> bool:
    return session.proceeds(f"reassign {counted(len(moves), 'partition')}")


async def execute_moves(
    session: Invocation, moves: Sequence[PartitionMove], rate: int | None, *, wait: bool = True, elect: bool
) -> None:
    """Start moves to which the user has agreed. Optionally follow them, and elect the preferred leaders."""
    await require_planned_replicas(session.target, moves)
    partitions = counted(len(moves), "partition")
    session.done("`kraft reassign status` shows the moves and throttles that were started", key="moves")
    await start_moves(session.target, moves, rate)
    session.done(f"the reassignment of {partitions} continues in the cluster: {_WAIT_OR_CANCEL}", key="moves")
    if stranded := await without_source(session.target, moves):
        wait = False
        session.warn(
            f"no running broker has a copy of {counted(len(stranded), 'partition')}, so these moves wait. "
            "Start the brokers, or restart the partitions empty with `kraft elect --unclean --execute`."
        )
    session.note("The reassignment has started" + ("." if wait else f": {_WAIT_OR_CANCEL}."))
    if wait:
        await _finish(session, moves, None if rate is None else topics_of(moves), elect=elect)


async def _finish(
    session: Invocation,
    moves: Sequence[PartitionMove],
    throttled: Sequence[str] | None,
    *,
    elect: bool = False,
) -> None:
    """Wait for the moves, then unthrottle the `throttled` topics. An empty sequence stands for all topics."""
    with session.progress("copying", sum(move.to_copy for move in moves), unit="bytes") as bar:
        missed = await follow_moves(session.target, moves, bar.update)
    if throttled is not None:
        await _release(session, throttled)
    session.done(f"reassigned {counted(len(moves) - len(missed), 'partition')}", key="moves")
    if missed:
        reason = f"another client has cancelled or changed {counted(len(missed), 'move')}"
        raise OperationError(FailureKind.CONFLICT, reason, "Make a new plan.")
    if moves:
        session.note(f"Reassigned {counted(len(moves), 'partition')}.")
        await _hand_over(session, moves, elect=elect)


async def _hand_over(session: Invocation, moves: Sequence[PartitionMove], *, elect: bool) -> None:
    """Elect the preferred leaders of the moved partitions, or name the command for that."""
    possible = (await plan_elections(session.target, topics_of(moves))).possible
    moved = {move.key for move in moves}
    if not elect and possible:
        session.note("`kraft elect --execute` elects the partitions' new preferred leaders.")
    elif elections := tuple(
        election for election in possible if (election.topic, election.partition) in moved
    ):
        elected = (await apply_elections(session.target, ElectionPlan(False, elections))).possible
        session.note(f"Elected {len(elected)} of {counted(len(elections), 'preferred leader')}.")


async def _may_release(session: Invocation, topics: list[str] | None, otherwise: str) -> bool:
    """The gate before throttles are removed. Without throttles, the action is `otherwise`, and harmless."""
    active = await describe_throttles(session.target)
    if set(topics).intersection(active.topics) if topics else active.topics or active.rates:
        return session.proceeds("remove the throttles")
    return session.proceeds(otherwise, Impact.ADDS)


async def _release(session: Invocation, topics: Sequence[str]) -> None:
    if await release_throttles(session.target, topics):
        session.note("Removed the throttles.")


def _document(plan: ReassignmentPlan) -> PlanFile:
    return plan_file({move.key: move.after for move in plan.moves})


async def _show(session: Invocation, plan: ReassignmentPlan, rate: int | None) -> None:
    session.show(_document(plan), lambda: plan_view(plan), move_names(plan.moves))
    session.warn(*plan.warnings)
    if plan.moves and await is_autopilot_on(session.target):
        session.warn(
            shell_safe(
                t"the autopilot neither balances nor replaces the replicas of reassigned partitions. "
                t"After the moves, hand each topic back: `kraft autopilot release {plan.moves[0].topic}`."
            )
        )
    if rate is not None:
        session.warn(*await throttle_warnings(session.target, plan.moves))


def _read(session: Invocation, file: Path) -> str:
    if file == Path("-"):
        return session.terminal.stdin.read()
    try:
        return decode_text(file.read_bytes())
    except NotTextError as error:
        raise invalid(f"cannot read {file}: {error}", "Save it as UTF-8.") from None


def _write(file: Path, document: PlanFile) -> None:
    file.write_text(as_json(document), encoding="utf-8")
