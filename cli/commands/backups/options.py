"""The arguments and flags of `kraft backups`."""

from typing import Annotated

import typer

from kafkawire.private.restore_points import MAX_LISTED_POINTS, PointChoice
from kraft.admin.operations.units import parse_time_ms
from kraft.process.clock import SystemClock
from replication.backups.choice import means_newest, number_in

Url = Annotated[
    str | None, typer.Argument(metavar="[URL]", help="Read this bucket directly, without a cluster")
]
Config = Annotated[
    str | None,
    typer.Option(
        "--config",
        metavar="FILE",
        help="Without a cluster: a configuration file with the object.storage settings",
    ),
]
Assignments = Annotated[
    list[str] | None,
    typer.Option(
        "--set", metavar="KEY=VALUE", help="Without a cluster: an object.storage setting; can be repeated"
    ),
]
At = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="POINT",
        help="A restore point's number or name, or a time like '2h ago' (default: the newest)",
    ),
]
Before = Annotated[
    str | None, typer.Option("--before", metavar="TIME", help="Only points up to a time, such as '2h ago'")
]
Last = Annotated[
    int, typer.Option("--last", min=1, max=MAX_LISTED_POINTS, help="The number of points to show")
]
Topics = Annotated[
    list[str] | None,
    typer.Option("--topic", metavar="TOPIC", help="Only this topic, or a pattern; can be repeated"),
]
Topic = Annotated[str, typer.Argument(metavar="TOPIC", help="The topic's name in the backup")]
TopicId = Annotated[
    str | None,
    typer.Option(
        "--id", metavar="ID", help="The topic's id, if several topics have had the name (default: the latest)"
    ),
]
KeptName = Annotated[str, typer.Argument(metavar="NAME", help="The name of the kept point")]
KeptAt = Annotated[
    str | None,
    typer.Option(
        "--at", metavar="POINT", help="A restore point's number or name, or a time (default: a new point)"
    ),
]
NewName = Annotated[
    str | None, typer.Option("--as", metavar="NAME", help="The name of the new topic (default: the same)")
]
Wait = Annotated[
    str,
    typer.Option(
        "--wait",
        metavar="DURATION",
        help="Give up if a problem persists, or there is no progress, for this long",
    ),
]


Untiered = Annotated[
    bool, typer.Option("--untiered", help="Download a tiered topic, and disable its tiered storage")
]


def time_ms(text: str | None) -> int | None:
    """Milliseconds since 1970, if a time is given."""
    return None if text is None else parse_time_ms(text, SystemClock().wall_ms())


def point_choice(at: str | None) -> PointChoice:
    """The meaning of --at."""
    if at is None or (at.strip() and means_newest(at)):
        return PointChoice()
    number = number_in(at)
    return PointChoice(at_ms=time_ms(at)) if number is None else PointChoice(number)
