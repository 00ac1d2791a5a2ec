"""Arguments and options that several commands share."""

from pathlib import Path
from typing import Annotated, Final

import typer

from cli.frame.completion import complete_contexts, complete_groups, complete_topics
from cli.frame.connection import assignments as assignments  # noqa: PLC0414
from cli.frame.help import CONNECTION_SECTION
from cli.frame.patterns import GROUPS, TOPICS
from cli.terminal.documents import OutputFormat
from kafkawire.durations import DurationError, duration_seconds


def seconds_of(text: str | float) -> float:
    """Read the value of `--timeout`, in which a number without a unit is seconds. Called by Typer."""
    try:
        return duration_seconds(str(text))
    except DurationError as error:
        raise typer.BadParameter(str(error)) from None


TopicArgument = Annotated[
    str, typer.Argument(metavar="TOPIC", help="The topic's name", autocompletion=complete_topics)
]
GroupArgument = Annotated[
    str, typer.Argument(metavar="GROUP", help="The group's id", autocompletion=complete_groups)
]
TopicPattern = Annotated[
    str,
    typer.Argument(
        metavar="TOPIC", help="A topic, or a pattern like 'orders.*'", autocompletion=complete_topics
    ),
    TOPICS,
]
GroupPattern = Annotated[
    str,
    typer.Argument(
        metavar="GROUP", help="A group, or a pattern like 'billing-*'", autocompletion=complete_groups
    ),
    GROUPS,
]

Output = Annotated[
    OutputFormat | None, typer.Option("--output", "-o", metavar="FORMAT", help="table, json, yaml, or name")
]
Confirm = Annotated[
    str | None,
    typer.Option("--confirm", metavar="CONTEXT", help="The name of a protected context; skips the prompt"),
]

CONNECTION_OPTIONS: Final[dict[str, object]] = {
    "bootstrap_server": Annotated[
        str | None,
        typer.Option(
            "--bootstrap-server",
            "-b",
            metavar="HOST:PORT",
            help="Any brokers (default: KRAFT_BOOTSTRAP, the current context, localhost:9092)",
            rich_help_panel=CONNECTION_SECTION,
        ),
    ],
    "context": Annotated[
        str | None,
        typer.Option(
            "--context",
            metavar="NAME",
            help="A cluster from `kraft context list` (default: KRAFT_CONTEXT)",
            autocompletion=complete_contexts,
            rich_help_panel=CONNECTION_SECTION,
        ),
    ],
    "command_config": Annotated[
        Path | None,
        typer.Option(
            "--command-config",
            metavar="FILE",
            help="Properties of a Java client or of kcat, for TLS and SASL",
            rich_help_panel=CONNECTION_SECTION,
        ),
    ],
    "client_settings": Annotated[
        list[str] | None,
        typer.Option(
            "-X",
            metavar="KEY=VALUE",
            help="A client setting; can be repeated",
            rich_help_panel=CONNECTION_SECTION,
        ),
    ],
    "timeout": Annotated[
        float | None,
        typer.Option(
            "--timeout",
            metavar="DURATION",
            parser=seconds_of,
            envvar="KRAFT_TIMEOUT",
            help="Timeout of a request, including its retries (default: KRAFT_TIMEOUT, 15s)",
            rich_help_panel=CONNECTION_SECTION,
        ),
    ],
}
"""The flag for each field of ConnectionOptions."""
