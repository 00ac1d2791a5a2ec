"""One run of a command: its cluster, its output, and the changes that it has made."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, AsyncExitStack
from functools import cached_property
from pathlib import Path
from typing import Final, cast

import msgspec

from cli.contexts.protection import check_cluster_id, context_in_force
from cli.contexts.store import ClusterContext
from cli.frame.changes import NOT_AGREED, NOT_AGREED_ADVICE, ChangeMode, Impact
from cli.frame.connection import ConnectionOptions, checked_address, choose_target
from cli.terminal.documents import OutputFormat, as_json, as_yaml
from cli.terminal.progress import ProgressBar, progress_bar
from cli.terminal.streams import Terminal
from cli.terminal.tables import Block, Styled
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.safe_text import printable, shortened
from kraft.admin.operations.target import Target

_LONGEST_ACTION: Final = 200


class Invocation:
    """The first argument of every command. `confirmed` is the value of --confirm.

    A changing command has a `mode`. Its target refuses changes until `proceeds` has returned True.
    """

    def __init__(
        self,
        terminal: Terminal,
        options: ConnectionOptions,
        output: OutputFormat | None = None,
        confirmed: str | None = None,
        mode: ChangeMode | None = None,
    ) -> None:
        self.terminal = terminal
        self.output = output or OutputFormat.TABLE
        self.is_plain_pipe = output is None and not terminal.is_screen
        """Whether a program reads the output, and has asked for no format."""
        self._fits_tables = output is None
        self.finished: dict[str, str] = {}
        self.is_connected = False
        self.resources = AsyncExitStack()
        """Closed when the command ends."""
        self._options = options
        self._confirmed = confirmed
        self._mode = mode
        self.is_preview = mode is not None and mode.is_preview
        self.intents: dict[str, Impact] = {}
        """The actions that a preview has left undone."""
        self._has_shown = False

    @cached_property
    def _chosen(self) -> tuple[Target, ClusterContext | None]:
        target, context = choose_target(self._options.over(self.terminal.defaults))
        target.is_locked = self._mode is not None
        self.resources.push_async_exit(target)
        return target, context

    @property
    def target(self) -> Target:
        """The cluster."""
        return self._chosen[0]

    @property
    def options(self) -> ConnectionOptions:
        """Options that choose the same cluster again, even after the current context has changed."""
        target, context = self._chosen
        return msgspec.structs.replace(
            self._options.over(self.terminal.defaults),
            bootstrap_server=target.address,
            context=context.name if context else None,
        )

    @property
    def context(self) -> ClusterContext:
        """The context that protects the cluster, the chosen context, or a context named after the address."""
        return context_in_force(*self._chosen)

    @property
    def given_options(self) -> ConnectionOptions:
        """The connection flags, for a command that makes its own targets."""
        return self._options.over(self.terminal.defaults)

    @property
    def may_change(self) -> bool:
        """Whether this is a changing command, and no preview."""
        return self._mode is not None and not self.is_preview

    def asks(self, impact: Impact) -> bool:
        """Whether `proceeds` would put a question to a person."""
        if self._mode is None or self.is_preview:
            return False
        if self._is_protected(impact):
            return self._confirmed is None and self.terminal.is_interactive
        return impact is Impact.DESTROYS and self._mode.asks(self.terminal)

    async def connect(self, *, retry: bool = False) -> None:
        """Open the target, once. With `retry`, an unreachable cluster is tried until the timeout."""
        if self.is_connected:
            return
        target, context = self._chosen
        if context is not None and self.terminal.err.isatty():
            mark = f" {context.name}{' (protected)' if context.protected else ''} "
            self.terminal.note(Styled(mark, f"reverse {context.colour or 'dim'}"))
        failure = await self._try_to_open()
        if failure is not None and retry:
            if self.terminal.err.isatty():
                self.note(f"{failure.reason}; trying for {target.timeout:g} s")
            failure = await repeat_until(self._try_to_open, lambda error: error is None, target.timeout)
        if failure is not None:
            raise failure
        self.is_connected = True
        if context is not None:
            self.warn(*check_cluster_id(context, target))

    async def _try_to_open(self) -> OperationError | None:
        try:
            await self.target.open()
        except OperationError as error:
            if error.kind is not FailureKind.UNAVAILABLE:
                raise
            return error
        return None

    async def other(
        self, cluster: str, command_config: Path | None = None, client_settings: Sequence[str] | None = None
    ) -> Invocation:
        """Connect to the cluster of --to, given as a context or as `host:port`, until the command ends."""
        address, context = (checked_address(cluster, "--to"), None) if ":" in cluster else (None, cluster)
        options = ConnectionOptions(address, context, command_config, client_settings, self.target.timeout)
        second = self.beside(options)
        await second.connect()
        return second

    def beside(self, options: ConnectionOptions) -> Invocation:
        """The same command on another cluster, which is not connected yet."""
        second = Invocation(self.terminal, options, self.output, self._confirmed, self._mode)
        second.finished = self.finished
        second.resources = self.resources
        second.intents = self.intents
        return second

    def show(
        self, value: object, view: Callable[[], Iterable[Block]], names: Iterable[object] | None = None
    ) -> None:
        """Print the result: `value` as JSON or YAML, `names` one a line, or the blocks of `view`."""
        self._has_shown = True
        # The stream's own escapes for missing characters would change a document's meaning.
        ascii_only = not (self.terminal.out.encoding or "utf").lower().startswith("utf")
        match self.output:
            case OutputFormat.JSON:
                self.terminal.write(as_json(value, ascii_only=ascii_only))
            case OutputFormat.YAML:
                self.terminal.write(as_yaml(value, ascii_only=ascii_only))
            case OutputFormat.NAME if names is not None:
                self.terminal.show(map(str, names))
            case _:
                self.terminal.show_result(view(), fit=self._fits_tables)

    def note(self, text: str) -> None:
        """Print a remark on stderr."""
        self.terminal.note(text)

    def warn(self, *reasons: str) -> None:
        """Print a warning on stderr for each reason, such as the gaps of a result."""
        for reason in reasons:
            self.terminal.note(Styled(f"warning: {reason}", "yellow"))

    def done(self, change: str, *, key: str | None = None) -> None:
        """Record a change for the line after Ctrl-C or a failure. Replaces the change of the same `key`."""
        self.finished[key or change] = change

    def progress(
        self, label: str, total: float | None = None, unit: str = "records"
    ) -> AbstractContextManager[ProgressBar]:
        """Show a progress bar within a `with` block."""
        return progress_bar(self.terminal, label, total, unit)

    def previewed[Plan](self, fresh: Plan, *, key: str = "") -> Plan:
        """The plan that the user has agreed to, or else `fresh`. Call once a command for each `key`."""
        return cast("Plan", self.terminal.plans.setdefault(key, fresh))

    def proceeds(self, action: str, impact: Impact = Impact.ALTERS) -> bool:
        """The gate before every change: False in a preview, or else True once the user has agreed.

        `action` begins with a verb, as in `delete topic orders`. Raises OperationError for a refusal.
        """
        mode = self._mode or ChangeMode()
        if self.is_preview:
            self.intents[action] = impact
            return False
        if self._is_protected(impact):
            self._require_name(action)
        elif impact is Impact.DESTROYS:
            if not mode.allows_destruction(self.terminal, action):
                raise OperationError(FailureKind.DECLINED, NOT_AGREED, NOT_AGREED_ADVICE)
            self._mode = mode._replace(yes=True)
        if not mode.is_local:
            self.target.is_locked = False
        return True

    def end_preview(self) -> None:
        """Say how to make the previewed changes, and name them if the command has shown nothing."""
        self.terminal.is_preview = self.is_preview
        if self._mode is None or not self.intents:
            return
        actions = list(self.intents)
        if not self._has_shown:
            self.show({"actions": actions}, lambda: [f"would {action}" for action in actions])
        summary = actions[0] if len(actions) == 1 else f"make these {len(actions):,} changes"
        self.note(self._mode.preview_note(shortened(summary, _LONGEST_ACTION)))

    def _is_protected(self, impact: Impact) -> bool:
        is_local = self._mode is not None and self._mode.is_local
        return impact >= Impact.ALTERS and not is_local and self.context.protected

    def _require_name(self, action: str) -> None:
        context = self.context
        if self._confirmed is None and self.terminal.is_interactive:
            self._confirmed = self.terminal.ask(
                printable(f"{context.name} is protected. Type its name to {action}: ")
            )
        if f",{context.name}," not in f",{self._confirmed or ''},":  # a command may change two clusters
            reason = f"context {context.name!r} is protected, and its name was not given"
            raise OperationError(
                FailureKind.DECLINED, reason, f"Type the name when asked, or pass --confirm {context.name}."
            )
