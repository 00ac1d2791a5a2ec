"""The flag --observe of the commands that show lag. Loads nothing of the groups until it is used."""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Final

import typer
from msgspec.structs import replace

from cli.frame.invocation import Invocation
from kraft.admin.operations.units import format_duration

if TYPE_CHECKING:
    from kraft.admin.operations.groups.progress import GroupDetails

OBSERVATION: Final = "6s"

Observe = Annotated[
    str,
    typer.Option(
        metavar="DURATION", help="How long to wait for a commit before a group is reported as stuck"
    ),
]


async def observed(
    session: Invocation, groups: Sequence[GroupDetails], observe_ms: int, sign: str = "a commit"
) -> list[GroupDetails]:
    """The groups with their lag as time, and with their stuck partitions. `sign` names a progress."""
    from kraft.admin.operations.groups.observation import observe_groups

    def announce() -> None:
        session.note(
            f"Old records are unread. A partition without {sign} in the next {format_duration(observe_ms)} "
            "counts as stuck; --observe changes that time."
        )

    return await observe_groups(session.target, groups, observe_ms, on_watch=announce)


async def observed_with_rates(session: Invocation, group: GroupDetails, observe_ms: int) -> GroupDetails:
    """One group as in `observed`, with its rates if its members are behind. Both watches run at once."""
    from kraft.admin.operations.groups.observation import with_rates

    (aged,) = await observed(session, [group], observe_ms=0)
    (marked,), measured = await asyncio.gather(
        observed(session, [group], observe_ms), with_rates(session.target, aged, observe_ms)
    )
    return replace(marked, rates=measured.rates)
