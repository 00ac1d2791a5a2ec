"""Arguments and options that the commands on the cluster share."""

from __future__ import annotations

from typing import Annotated

import typer

from cli.frame.completion import complete_brokers, complete_topics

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
    typer.Option("--topic", metavar="TOPIC", help="A topic; can be repeated", autocompletion=complete_topics),
]
