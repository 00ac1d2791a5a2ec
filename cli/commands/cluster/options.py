"""Arguments and options that the commands on the cluster share."""

from typing import Annotated

import typer

from cli.frame.completion import complete_brokers, complete_topics
from cli.frame.patterns import TOPICS
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.units import parse_size

BrokerId = Annotated[
    int,
    typer.Argument(
        metavar="ID", min=0, max=2**31 - 1, help="The broker's id", autocompletion=complete_brokers
    ),
]
ChosenBrokers = Annotated[
    list[int] | None,
    typer.Option("--broker", metavar="ID", help="A broker; can be repeated", autocompletion=complete_brokers),
]
ChosenTopics = Annotated[
    list[str] | None,
    typer.Option(
        "--topic",
        metavar="TOPIC",
        help="A topic or a pattern; can be repeated",
        autocompletion=complete_topics,
    ),
    TOPICS,
]
Throttle = Annotated[
    str | None,
    typer.Option("--throttle", metavar="RATE", help="Bytes per second for each broker, such as 50MB"),
]


def throttle_rate(throttle: str | None) -> int | None:
    """The bytes a second of --throttle, or None. Raises OperationError."""
    rate = None if throttle is None else parse_size(throttle.removesuffix("/s"))
    if rate == 0:
        raise invalid("--throttle 0 would never finish", "Leave the option out for no limit.")
    return rate
