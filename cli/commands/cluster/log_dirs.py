"""`kraft log-dirs`: the disks of the brokers."""

from collections.abc import Iterable, Sequence
from typing import Annotated

import typer

from cli.commands.cluster.log_dir_moves import execute_moves, show_moves
from cli.commands.cluster.options import BrokerId, ChosenBrokers, ChosenTopics, Throttle, throttle_rate
from cli.frame.changes import Impact
from cli.frame.completion import complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Styled, Table, count, size
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.log_dir_changes import (
    ReplicaChoice,
    change_cordons,
    chosen_paths,
    plan_cancellation,
    plan_directory_moves,
    start_directory_moves,
)
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory, DirectoryList, list_log_dirs
from kraft.admin.operations.cluster.strays import StrayList, StrayReplica, plan_stray_removal, remove_strays
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size

_Paths = Annotated[
    list[str] | None, typer.Argument(metavar="[PATH]...", help="Entries of log.dirs, or patterns")
]
_All = Annotated[bool, typer.Option("--all", help="All log directories of the broker")]
_FormerTopics = Annotated[
    list[str] | None,
    typer.Option(
        "--topic",
        metavar="TOPIC",
        help="A topic or a pattern; can be repeated",
        autocompletion=complete_topics,
    ),
]
"""Patterns for the names of stray logs, whose topics may be gone."""
_TWO_DISKS = "  # needs a broker with two disks"

noun = Noun()


@noun.command(
    task="list the log directories",
    examples=["kraft log-dirs", "kraft log-dirs --broker 1 --topic orders --replicas"],
)
async def log_dirs(
    session: Invocation,
    brokers: ChosenBrokers = None,
    topics: ChosenTopics = None,
    replicas: Annotated[
        bool, typer.Option("--replicas", help="List each replica, the largest first")
    ] = False,
) -> None:
    """Show the size and the free disk space of each log directory."""
    found = await list_log_dirs(session.target, brokers or (), topics or ())
    table = _replica_table if replicas else directory_table
    session.show(
        found,
        lambda: [table(found.directories)],
        [f"{directory.broker}:{directory.path}" for directory in found.directories],
    )
    session.warn(*found.gaps)
    if any(directory.is_full for directory in found.directories):
        session.note("A full directory rejects writes. Delete or truncate topics, or add space.")
    if any(directory.strays for directory in found.directories):
        session.note("No replica uses the stray logs. See `kraft log-dirs remove-strays`.")


@noun.command(
    "remove-strays",
    task="remove stray logs",
    changes=True,
    previews=True,
    examples=["kraft log-dirs remove-strays", "kraft log-dirs remove-strays --broker 1 --execute"],
)
async def remove_stray_logs(
    session: Invocation, brokers: ChosenBrokers = None, topics: _FormerTopics = None
) -> None:
    """Remove the logs that the metadata no longer assign to their broker.

    Shows a preview unless --execute is given.
    """
    found = session.previewed(await plan_stray_removal(session.target, brokers or (), topics or ()))
    if found.strays and session.proceeds(f"remove {_amount(found.strays)} permanently", Impact.DESTROYS):
        removed: list[StrayReplica] = []
        for broker in sorted({stray.broker for stray in found.strays}):
            removed += await remove_strays(session.target, broker, found.strays)
            session.done(f"removed the stray logs of broker {broker}")
        found = StrayList(tuple(removed), found.gaps)
    rows = (
        (stray.broker, stray.topic, stray.partition, size(stray.size), stray.reason, stray.path)
        for stray in found.strays
    )
    table = Table(("broker", "topic", "partition", "size", "reason", "path"), rows, "No stray logs.")
    session.show(found, lambda: [table], [f"{stray.broker}:{stray.path}" for stray in found.strays])
    session.warn(*found.gaps)
    if found.strays and not session.is_preview:
        session.note(f"Removed {_amount(found.strays)}.")


def _amount(strays: Sequence[StrayReplica]) -> str:
    return f"{counted(len(strays), 'stray log')} ({format_size(sum(stray.size for stray in strays))})"


@noun.command(
    "move",
    task="move replicas of broker {broker}",
    changes=True,
    previews=True,
    examples=[
        f"kraft log-dirs move 4 --topic orders --partition 0 --to /mnt/disk2{_TWO_DISKS}",
        "kraft log-dirs move 4 --from /mnt/disk2 --throttle 50MB --execute",
        "kraft log-dirs move 4 --cancel --execute",
    ],
)
async def move(
    session: Invocation,
    broker: BrokerId,
    *,
    topics: ChosenTopics = None,
    partitions: Annotated[
        list[int] | None, typer.Option("--partition", metavar="N", help="A partition; can be repeated")
    ] = None,
    source: Annotated[
        str | None, typer.Option("--from", metavar="PATH", help="Only the replicas in this directory")
    ] = None,
    destination: Annotated[
        str | None,
        typer.Option(
            "--to", metavar="PATH", help="The target directory; by default those with the most free space"
        ),
    ] = None,
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel running moves, and leave the replicas where they are")
    ] = False,
    throttle: Throttle = None,
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Return once the moves have started")] = False,
) -> None:
    """Move replicas between the log directories of one broker, without downtime.

    Shows a preview unless --execute is given. After Ctrl-C, the moves continue in the broker.
    """
    rate = throttle_rate(throttle)
    choice = ReplicaChoice(topics or (), partitions or (), source)
    if cancel and (destination is not None or rate):
        raise invalid("--cancel moves nothing", "Leave out --to and --throttle.")
    if cancel:
        plan = await plan_cancellation(session.target, broker, choice)
    elif source is None and destination is None:
        raise invalid("no directory was given", "Pass --to, --from or both.")
    else:
        plan = await plan_directory_moves(session.target, broker, choice, destination)
    show_moves(session, plan, "No replica is moving." if cancel else "No replica has to move.")
    if plan.moves and not cancel:
        await execute_moves(session, plan, rate, wait=not no_wait)
    elif plan.moves and session.proceeds(f"cancel {counted(len(plan.moves), 'move')}"):
        await start_directory_moves(session.target, plan)
        session.note(f"Cancelled {counted(len(plan.moves), 'move')}.")


@noun.command(
    "cordon",
    task="cordon log directories of broker {broker}",
    changes=True,
    examples=[f"kraft log-dirs cordon 4 /mnt/disk2{_TWO_DISKS}", "kraft log-dirs cordon 4 --all"],
)
async def cordon(
    session: Invocation, broker: BrokerId, paths: _Paths = None, everything: _All = False
) -> None:
    """Keep new replicas out of log directories. Their present replicas stay.

    A broker whose directories are all cordoned gets no new replicas.
    """
    await _change_cordons(session, broker, paths or [], everything, is_cordoned=True)


@noun.command(
    "uncordon",
    task="uncordon log directories of broker {broker}",
    changes=True,
    examples=[f"kraft log-dirs uncordon 4 /mnt/disk2{_TWO_DISKS}", "kraft log-dirs uncordon 4 --all"],
)
async def uncordon(
    session: Invocation, broker: BrokerId, paths: _Paths = None, everything: _All = False
) -> None:
    """Let cordoned log directories take new replicas again."""
    await _change_cordons(session, broker, paths or [], everything, is_cordoned=False)


async def _change_cordons(
    session: Invocation, broker: int, paths: list[str], everything: bool, *, is_cordoned: bool
) -> None:
    if bool(paths) == everything:
        raise invalid(
            "name directories, or pass --all", shell_safe(t"`kraft log-dirs --broker {broker}` lists them.")
        )
    chosen = ", ".join(await chosen_paths(session.target, broker, paths))
    if not session.proceeds(f"{'cordon' if is_cordoned else 'uncordon'} {chosen} of broker {broker}"):
        return
    directories = await change_cordons(session.target, broker, paths, cordon=is_cordoned)
    names = [f"{directory.broker}:{directory.path}" for directory in directories if directory.is_cordoned]
    session.show(DirectoryList(directories), lambda: [directory_table(directories)], names)


def directory_table(directories: Sequence[BrokerDirectory]) -> Table:
    """A row for each directory. Stray logs get a column if there are any."""
    has_strays = any(directory.strays for directory in directories)
    rows = (
        (
            directory.broker,
            _state(directory),
            None if directory.error else count(len(directory.replicas)),
            None if directory.error else size(directory.size),
            *([_strays_cell(directory)] if has_strays else []),
            size(directory.free),
            None if directory.used_share is None else Styled(f"{directory.used_share:.0%}", is_quantity=True),
            directory.path,
        )
        for directory in directories
    )
    strays = ["strays"] if has_strays else []
    return Table(("broker", "state", "replicas", "size", *strays, "disk free", "disk used", "path"), rows)


def _strays_cell(directory: BrokerDirectory) -> str | None:
    return f"{directory.strays} ({format_size(directory.stray_size)})" if directory.strays else None


def _state(directory: BrokerDirectory) -> Styled | str:
    if directory.error or directory.is_full:
        return Styled(directory.error or "full", "bold red")
    return Styled("cordoned", "yellow") if directory.is_cordoned else "online"


def _replica_table(directories: Iterable[BrokerDirectory]) -> Table:
    stored = sorted(
        ((replica, home) for home in directories for replica in home.replicas), key=lambda pair: -pair[0].size
    )
    rows = (
        (
            replica.topic,
            replica.partition,
            home.broker,
            size(replica.size),
            home.path + (" (future)" if replica.is_future else ""),
        )
        for replica, home in stored
    )
    return Table(("topic", "partition", "broker", "size", "path"), rows, "No replicas.")
