"""`kraft top`. Textual is imported only when the command runs."""

import asyncio
import codecs
import os
import signal
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cli.frame.completion import complete_groups, complete_queues, complete_topics
from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kraft.admin.operations.errors import invalid
from kraft.system.terminals import terminal_encoding

_STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
"""SIGHUP keeps its default action: Textual would wait forever to restore a terminal that is gone."""
_SIGNALLED: Final = 128

noun = Noun()


def _complete_views() -> list[str]:
    from cli.top.destinations import DETAILS, LISTS

    return [*LISTS, *DETAILS]


def _complete_names(ctx: typer.Context, incomplete: str) -> list[str]:
    from cli.commands.mirrors.options import complete_mirrors

    by_view = {"group": complete_groups, "queue": complete_queues, "mirror": complete_mirrors}
    complete = by_view.get(ctx.params.get("view") or "")
    return complete(ctx) if complete else complete_topics(ctx, incomplete)


@noun.command(
    task="show the cluster",
    connect=False,
    examples=["kraft top  # needs a terminal", "kraft top messages orders  # needs a terminal"],
)
async def top(
    session: Invocation,
    view: Annotated[
        str,
        typer.Argument(
            help="cluster, topics, groups, nodes, elections, doctor, queues, mirrors, load; "
            "with a name: topic, messages, group, queue, mirror",
            autocompletion=_complete_views,
        ),
    ] = "cluster",
    name: Annotated[
        str | None,
        typer.Argument(help="A topic, a group, a queue or a mirror", autocompletion=_complete_names),
    ] = None,
) -> int:
    """Watch and operate a cluster in the terminal.

    `?` lists the keys, `/` filters, and `:` opens a view or runs any command. Ctrl-C quits.
    """
    terminal = session.terminal
    is_attended = terminal.is_interactive and terminal.is_screen and terminal.err.isatty()
    if not is_attended or os.environ.get("TERM") == "dumb":
        raise invalid("kraft top needs a terminal", "Use `ssh -t`, or `kraft cluster` in a script.")
    await session.connect()
    outcome = await _show(session, [view] if name is None else [view, name])
    while isinstance(outcome, str):
        await session.resources.aclose()
        options = ConnectionOptions(context=outcome, timeout=session.target.timeout)
        other = Invocation(terminal, options)
        other.resources = session.resources
        outcome = await _show(other, ["cluster"])
    return outcome


async def _show(session: Invocation, words: Sequence[str]) -> int | str:
    """Show one cluster; returns the exit status, or the next context."""
    from cli.top.app import TopApp
    from cli.top.navigation import TopNavigator

    loop = asyncio.get_running_loop()
    navigator = TopNavigator(session)
    encodings = {
        codecs.lookup(encoding).name for encoding in (terminal_encoding(), session.terminal.err.encoding)
    }
    navigator.start(words)
    for number in _STOP_SIGNALS:
        loop.add_signal_handler(number, navigator.quit, _SIGNALLED + number)
    try:
        app = TopApp(navigator, has_unicode=encodings == {"utf-8"})
        await app.run_async(mouse=False)  # the mouse keeps selecting text for the clipboard
        navigator.quit(app.return_code or 0)
    finally:
        for number in _STOP_SIGNALS:
            loop.remove_signal_handler(number)
        await navigator.aclose()
    return navigator.end.result()
