"""Declares commands. A command is a coroutine function of an Invocation and of its own Typer parameters."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple, TypeVar, get_type_hints

import typer
from typer._click.globals import get_current_context

from cli.frame.connection import ConnectionOptions
from cli.frame.execution import execute
from cli.frame.help import HelpedCommand
from cli.frame.invocation import Invocation
from cli.frame.options import CONNECTION_OPTIONS, Confirm, Output
from cli.frame.stray_secrets import has_stray_secret
from cli.terminal.documents import OutputFormat
from cli.terminal.streams import current_terminal

_Body = Callable[..., Awaitable[int | None]]
B = TypeVar("B", bound=_Body)
F = TypeVar("F", bound=Callable[..., None])


class _Declaration(NamedTuple):
    task: str
    shared: Mapping[str, object]
    changes: bool = False
    connect: bool = False
    plain_refusals: bool = False


class Noun:
    """The commands of one noun. The command without a name is the noun itself, such as `kraft doctor`.

    `task` completes "cannot …" in an error, and may name parameters: `delete topic {name!r}`.
    A test runs the `examples`. A comment that begins with `# needs` makes the test prepare more.
    """

    def __init__(self) -> None:
        self.verbs: dict[str | None, Callable[[], typer.Typer]] = {}

    def command(
        self,
        name: str | None = None,
        *,
        task: str,
        examples: Sequence[str],
        changes: bool = False,
        connect: bool = True,
        plain_refusals: bool = False,
    ) -> Callable[[B], B]:
        """Declare a command on a cluster, with --output and the connection options.

        A command that `changes` the cluster also has --confirm. Without `connect`, the target is not open.
        With `plain_refusals`, whatever a broker refuses or would refuse has exit status 1.
        A command's own parameter replaces the shared parameter of the same name.
        """
        shared = {"output": Output, **({"confirm": Confirm} if changes else {}), **CONNECTION_OPTIONS}
        return self._declare(name, examples, _Declaration(task, shared, changes, connect, plain_refusals))

    def local(self, name: str | None = None, *, task: str, examples: Sequence[str]) -> Callable[[B], B]:
        """Declare a command that needs no cluster, with --output."""
        return self._declare(name, examples, _Declaration(task, {"output": Output}))

    def plain(self, name: str, *, examples: Sequence[str]) -> Callable[[F], F]:
        """Declare an ordinary Typer function, without an Invocation."""

        def register(function: F) -> F:
            self.verbs[name] = lambda: _app(name, examples, function)
            return function

        return register

    def _declare(
        self, name: str | None, examples: Sequence[str], declaration: _Declaration
    ) -> Callable[[B], B]:
        def register(body: B) -> B:
            self.verbs[name] = lambda: _app(name, examples, _callback(body, declaration))
            return body

        return register


def _app(name: str | None, examples: Sequence[str], function: Callable[..., None]) -> typer.Typer:
    app = typer.Typer(add_completion=False)
    app.command(name, cls=HelpedCommand, epilog="\n".join(examples))(function)
    return app


def _callback(body: _Body, declaration: _Declaration) -> Callable[..., None]:
    """The function for Typer, whose signature has the body's parameters and the shared parameters."""
    _, *own = inspect.signature(body).parameters.values()
    hints = get_type_hints(body, include_extras=True)
    added = [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None)
        for name in declaration.shared
        if name not in hints
    ]

    def callback(**values: Any) -> None:
        options = ConnectionOptions(**{name: values.get(name) for name in CONNECTION_OPTIONS})
        output = OutputFormat(values["output"]) if values["output"] in list(OutputFormat) else None
        session = Invocation(current_terminal(), options, output, values.get("confirm"))

        async def work() -> int | None:
            if declaration.connect:
                await session.connect()
            return await body(session, **{each.name: values[each.name] for each in own})

        words = {
            name: ", ".join(map(str, each)) if isinstance(each, list) else each
            for name, each in values.items()
        }
        task = declaration.task.format_map(words)
        raise typer.Exit(
            execute(
                session,
                task,
                work,
                changes=declaration.changes,
                plain_refusals=declaration.plain_refusals,
                hides_details=has_stray_secret(get_current_context()),
            )
        )

    callback.__doc__ = body.__doc__
    callback.__annotations__ = {**declaration.shared, **hints}
    vars(callback)["__signature__"] = inspect.Signature([*own, *added])
    return callback
