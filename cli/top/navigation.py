"""The state of `kraft top`: the stack of views, the prompt, and the work in the background."""

import asyncio
import time
from collections import deque
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from cli.frame.connection import ConnectionOptions, choose_target
from cli.frame.invocation import Invocation
from cli.top.destinations import DETAILS, LISTS, command_words, completions, split_words
from cli.top.inner_terminal import InnerTerminal
from cli.top.prompt import InputLine
from cli.top.views.base import CommandDraft, TopView
from cli.top.views.help import HelpView
from cli.top.views.output import OutputView
from kraft.admin.operations.errors import FAILURES, FailureKind, explain_failure, invalid
from kraft.admin.operations.watching.watcher import ClusterView, ClusterWatcher

_HISTORY: Final = 200
_RETRY_PAUSE: Final = 2.0
_LOAD_SHARE: Final = 0.01
"""The share of a core for reloading a view. A large view is reloaded less often than its `interval`."""
_MAX_INTERVALS: Final = 5


class TopNavigator:
    """The Navigator of all views. `notice` is shown until the next key, and `outage` while it lasts."""

    def __init__(self, session: Invocation) -> None:
        self.target = session.target
        self.context = session.context
        self.watcher = ClusterWatcher(self.target)
        self.cluster: ClusterView | None = None
        self.input: InputLine | None = None
        self.stack: list[TopView] = []
        self.notice = ""
        self.outage = ""
        self.width = session.terminal.width
        self.is_stale = asyncio.Event()
        """Set when the screen needs drawing."""
        self.end: asyncio.Future[int | str] = asyncio.get_running_loop().create_future()
        """Gets the exit status, the next context, or the exception of a bug."""
        self._session = session
        self._lists = {name: make(self) for name, make in LISTS.items()}
        self._history: deque[str] = deque(maxlen=_HISTORY)
        self._tasks: dict[object, asyncio.Task[None]] = {}
        self._unfinished: set[asyncio.Task[None]] = set()

    @property
    def view(self) -> TopView:
        """The shown view."""
        return self.stack[-1]

    @property
    def running(self) -> OutputView | None:
        """The view of the running command. The user cannot leave that view before the command ends."""
        view = self.view if self.stack else None
        return view if isinstance(view, OutputView) and not view.status.done() else None

    def start(self, words: Sequence[str]) -> None:
        """Open the first view, and watch the cluster. Raises OperationError for an unknown view."""
        if not self._open(words):
            choices = ", ".join([*LISTS, *(f"{name} NAME" for name in DETAILS)])
            raise invalid(f"{' '.join(words)!r} is not a view", f"Choose from {choices}.")
        self.spawn("watcher", self.watcher.run())
        self.spawn("follower", self._follow())

    async def aclose(self) -> None:
        """End all work. A running command is interrupted, and reports on the real terminal what was done."""
        self.quit()
        if command := self.running:
            command.terminal.interrupt()
            if await command.status:
                self._session.terminal.note(command.terminal.last_note)
        while self._unfinished:
            for task in self._unfinished:
                task.cancel()
            await asyncio.wait(self._unfinished)

    def quit(self, outcome: int | str = 0) -> None:
        """Leave this cluster with an exit status, or for the next context."""
        if not self.end.done():
            self.end.set_result(outcome)

    def fail(self, error: BaseException) -> None:
        """End because of a bug."""
        if not self.end.done():
            self.end.set_exception(error)

    def switch(self, context: str) -> None:
        """Show the cluster of another context. Raises OperationError for an unknown or invalid context."""
        choose_target(ConnectionOptions(context=context))
        self.quit(context)

    def changed(self) -> None:
        """Draw the screen again soon."""
        self.is_stale.set()

    @contextmanager
    def failure_as_notice(self) -> Iterator[None]:
        """Show a failure within this context as the notice."""
        try:
            yield
        except FAILURES as failure:
            self.notice = str(explain_failure(failure))

    def show(self, name: str) -> None:
        """Replace the stack by one of LISTS, which has kept its selection and filter."""
        while self.stack:
            self._cancel(self.stack.pop())
        self.push(self._lists[name])

    def push(self, view: TopView) -> None:
        """Show a view, from which Esc leads back. The view replaces a command's output and the help."""
        while self.stack and isinstance(self.view, HelpView | OutputView) and not isinstance(view, HelpView):
            self._cancel(self.stack.pop())
        if self.stack and self.view.interval is not None:
            self._cancel(self.view)
        self.stack.append(view)
        self.reload()

    def back(self) -> None:
        """Clear the filter, or else return to the previous view."""
        if not self.view.clear_filter() and len(self.stack) > 1:
            left = self.stack.pop()
            self._cancel(left)
            if self.view.interval is not None or (
                isinstance(left, OutputView) and not self.view.keeps_position
            ):
                self.reload()

    def toggle_help(self) -> None:
        """Open or close the help."""
        if isinstance(self.view, HelpView):
            self.back()
        else:
            self.push(HelpView(self, self.view))

    def reload(self) -> None:
        """Cancel the shown view's `load`, and call `load` again."""
        self.view.problem = ""
        self.spawn(self.view, self._load(self.view))

    def stop_loading(self) -> None:
        """Cancel the shown view's `load`."""
        self._cancel(self.view)

    def refresh(self) -> None:
        """Read the cluster and the shown view again."""
        self.spawn("refresh", self.watcher.refresh())
        self.reload()

    def propose(self, command: CommandDraft, advice: str = "") -> None:
        """Put a command into the prompt, for the user to finish."""
        self.input = InputLine(
            ":",
            self._enter,
            command.before,
            command.after,
            [advice],
            on_tab=lambda typed: self.spawn("completion", self._complete(typed)),
            history=self._history,
        )

    def confirm(self, command: CommandDraft, consequence: str) -> None:
        """Run a command after the user has typed y."""

        def decide(answer: str) -> None:
            if answer.strip().lower() in ("y", "yes"):
                self.run(command, {})
            else:
                self.notice = "Nothing was changed."

        typed_line = "".join(command).strip()  # has the user's own quotes
        advice = [" ".join(("kraft", typed_line)), consequence]
        self.input = InputLine("Run this command? [y/N] ", decide, advice=advice)

    def run(self, command: CommandDraft, plans: dict[str, object] | None = None) -> None:
        """Run a command, and show its output. Raises OperationError for an unknown command."""
        terminal = self._terminal()
        terminal.plans = dict(plans or {})
        terminal.is_agreed = plans is not None
        output = OutputView(self, command_words(split_words("".join(command))), terminal)
        output.status.add_done_callback(lambda _: self.spawn("refresh", self.watcher.refresh()))
        self.push(output)

    def _terminal(self) -> InnerTerminal:
        return InnerTerminal(self._session.options, self.width)

    def _enter(self, text: str) -> None:
        if not text.strip():
            return
        self._history.append(text)
        match split_words(text):
            case ["q" | "q!" | "quit"]:
                self.quit()
            case ["help"]:
                self.toggle_help()
            case ["ctx", name]:
                self.switch(name)
            case words if not self._open(words):
                self.run(CommandDraft(text))

    def _open(self, words: Sequence[str]) -> bool:
        """Open the view that `words` name; returns whether they name a view."""
        match words:
            case ["ctx"]:
                self.show("contexts")
            case [name] if name in LISTS:
                self.show(name)
            case [kind, *names] if kind in DETAILS and len(names) <= 1:
                parent, make = DETAILS[kind]
                self.show(parent)
                if names:
                    self.push(make(self, names[0]))
            case _:
                return False
        return True

    async def _complete(self, typed: InputLine) -> None:
        before = typed.before
        with self.failure_as_notice():
            choices = await completions(before, self.watcher, self._terminal())
            if typed.before == before:
                typed.complete(choices)
        self.changed()

    async def _follow(self) -> None:
        while True:
            try:
                self.cluster = await self.watcher.current()
                self.outage = self.cluster.error or ""
            except FAILURES as failure:
                self.outage = str(explain_failure(failure))
            self.changed()
            await self.watcher.changed()

    async def _load(self, view: TopView) -> None:
        """Load a view at its interval. A view without an interval is reloaded only during an outage."""
        while True:
            pause = view.interval
            began = time.thread_time()
            try:
                await view.load()
                view.problem = ""
                affordable = (time.thread_time() - began) / _LOAD_SHARE
                pause = pause and min(max(pause, affordable), pause * _MAX_INTERVALS)
            except FAILURES as failure:
                error = explain_failure(failure)
                view.problem = str(error)
                pause = _RETRY_PAUSE if error.kind is FailureKind.UNAVAILABLE else pause
            self.changed()
            if pause is None:
                return
            await asyncio.sleep(pause)

    def spawn(self, key: object, work: Coroutine[object, None, None]) -> None:
        """Run `work` in place of the earlier work of the same key."""
        self._cancel(key)
        task = asyncio.create_task(work)
        self._tasks[key] = task
        self._unfinished.add(task)
        task.add_done_callback(self._finished)

    def _cancel(self, key: object) -> None:
        if task := self._tasks.pop(key, None):
            task.cancel()

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._unfinished.discard(task)
        if not task.cancelled() and (error := task.exception()):
            self.fail(error)
