"""The flag --observe of the commands that show lag. Loads nothing of the groups until it is used."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Final

import typer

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
