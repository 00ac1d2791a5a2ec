"""Declares commands. A command is a coroutine function of an Invocation and of its own Typer parameters."""

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple, get_type_hints

import typer

from cli.frame.changes import ChangeMode, change_options
from cli.frame.connection import ConnectionOptions
from cli.frame.execution import execute
from cli.frame.help import HelpedCommand
from cli.frame.invocation import Invocation
from cli.frame.options import CONNECTION_OPTIONS, Confirm, Output
from cli.frame.patterns import NameKind, for_each
from cli.frame.stray_secrets import has_stray_secret
from cli.frame.typer_context import running_context
from cli.terminal.documents import OutputFormat
from cli.terminal.streams import current_terminal
from kraft.admin.operations.units import parse_duration_ms

_Body = Callable[..., Awaitable[int | None]]
_SWITCHES = tuple(change_options(previews=False))


class _Declaration(NamedTuple):
    task: str
    shared: Mapping[str, object]
    mode: ChangeMode | None = None
    connect: bool = False
    plain_refusals: bool = False


class Noun:
    """The commands of one noun. The command without a name is the noun itself, such as `kraft doctor`.

    `task` completes "cannot …" in an error, and may name parameters: `delete topic {name!r}`.
    A test runs the `examples`. A comment that begins with `# needs` makes the test prepare more.
    """

    def __init__(self) -> None:
        self.verbs: dict[str | None, Callable[[], typer.Typer]] = {}

    def command[B: _Body](
        self,
        name: str | None = None,
        *,
        task: str,
        examples: Sequence[str],
        changes: bool = False,
        previews: bool = False,
        connect: bool = True,
        plain_refusals: bool = False,
    ) -> Callable[[B], B]:
        """Declare a command on a cluster, with --output and the connection options.

        A command that `changes` the cluster also has --dry-run, --execute, --yes and --confirm. Such a
        command calls `Invocation.proceeds` before it acts. With `previews`, it acts only with --execute.
        Without `connect`, the target is not open.
        With `plain_refusals`, whatever a broker refuses or would refuse has exit status 1.
        A command's own parameter replaces the shared parameter of the same name.
        """
        changing = {**change_options(previews=previews), "confirm": Confirm} if changes else {}
        shared = {"output": Output, **changing, **CONNECTION_OPTIONS}
        mode = ChangeMode(previews) if changes else None
        return self._declare(name, examples, _Declaration(task, shared, mode, connect, plain_refusals))

    def local[B: _Body](
        self, name: str | None = None, *, task: str, examples: Sequence[str], changes: bool = False
    ) -> Callable[[B], B]:
        """Declare a command that needs no cluster, with --output. `changes` is as for `command`."""
        shared = {"output": Output, **(change_options(previews=False) if changes else {})}
        mode = ChangeMode(is_local=True) if changes else None
        return self._declare(name, examples, _Declaration(task, shared, mode))

    def plain[F: Callable[..., None]](self, name: str, *, examples: Sequence[str]) -> Callable[[F], F]:
        """Declare an ordinary Typer function, without an Invocation."""

        def register(function: F) -> F:
            self.verbs[name] = lambda: _app(name, examples, function)
            return function

        return register

    def _declare[B: _Body](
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
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=False if name in _SWITCHES else None)
        for name in declaration.shared
        if name not in hints
    ]

    def callback(**values: Any) -> None:
        options = ConnectionOptions(**{name: values.get(name) for name in CONNECTION_OPTIONS})
        output = OutputFormat(values["output"]) if values["output"] in list(OutputFormat) else None
        mode = declaration.mode
        if mode is not None:
            mode = mode._replace(**{name: values[name] for name in _SWITCHES}).checked()
        session = Invocation(current_terminal(), options, output, values.get("confirm"), mode)

        durations = _given_durations(values)

        async def work() -> int | None:
            for text in durations:  # a mistake is refused before any wait for the cluster
                parse_duration_ms(text)
            if declaration.connect:
                await session.connect()
            status = await _run(
                session, body, {parameter.name: values[parameter.name] for parameter in own}, hints
            )
            session.end_preview()
            return status

        words = {
            name: ", ".join(map(str, value)) if isinstance(value, list) else value
            for name, value in values.items()
        }
        task = declaration.task.format_map(words)
        raise typer.Exit(
            execute(
                session,
                task,
                work,
                changes=session.may_change,
                plain_refusals=declaration.plain_refusals,
                hides_details=has_stray_secret(running_context()),
            )
        )

    callback.__doc__ = body.__doc__
    callback.__annotations__ = {**declaration.shared, **hints}
    vars(callback)["__signature__"] = inspect.Signature([*own, *added])
    return callback


def _given_durations(values: Mapping[str, object]) -> list[str]:
    """The texts of the current command's flags that take a DURATION."""
    parameters = running_context().command.params
    given = (values.get(parameter.name or "") for parameter in parameters if parameter.metavar == "DURATION")
    return [text for text in given if isinstance(text, str)]


async def _run(
    session: Invocation, body: _Body, arguments: dict[str, Any], hints: Mapping[str, object]
) -> int | None:
    """Call the body, with the patterns of each parameter replaced that has a NameKind."""
    repeated: tuple[str, list[str]] | None = None
    for parameter, given in arguments.items():
        marks = getattr(hints[parameter], "__metadata__", ())
        for kind in (mark for mark in marks if given and isinstance(mark, NameKind)):
            if not isinstance(given, str):
                arguments[parameter] = await kind.expand(session, given)
            elif (names := await kind.expand(session, [given])) != [given]:
                repeated = parameter, names
    if repeated is None:
        return await body(session, **arguments)
    parameter, names = repeated
    return await for_each(session, names, lambda part, name: body(part, **arguments | {parameter: name}))
