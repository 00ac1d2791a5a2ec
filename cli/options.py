"""Options that several commands share."""

from __future__ import annotations

from typing import Annotated

import typer

BootstrapServer = Annotated[
    str,
    typer.Option(envvar="KRAFT_BOOTSTRAP", metavar="HOST:PORT,…", help="One or more brokers of the cluster"),
]
"""`--bootstrap-server`, with KRAFT_BOOTSTRAP as its default."""

TopicName = Annotated[str, typer.Argument(help="The topic's name")]
ConfigFile = Annotated[str | None, typer.Argument(help="A properties file, or TOML as *.toml")]
ConfigOverrides = Annotated[
    list[str] | None, typer.Option("--set", metavar="KEY=VALUE", help="Overrides a key; can be repeated")
]
OfTopic = Annotated[bool, typer.Option("--topic", help="Read topic keys instead of node keys")]
