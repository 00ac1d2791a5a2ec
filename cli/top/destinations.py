"""The words of the `:` prompt: names of views, and commands."""

import asyncio
import re
import shlex
from collections.abc import Callable, Sequence
from typing import Final

from cli import embedded
from cli.commands import NOUNS
from cli.frame.completion import complete_contexts
from cli.terminal.streams import Terminal
from cli.top.views.base import Navigator, TopView
from cli.top.views.contexts import ContextsView
from cli.top.views.dashboard import DashboardView
from cli.top.views.doctor import DoctorView
from cli.top.views.groups import GroupsView, LagView
from cli.top.views.load import LoadView
from cli.top.views.messages import MessagesView
from cli.top.views.mirrors import MirrorsView, MirrorView
from cli.top.views.nodes import ElectionsView, NodesView
from cli.top.views.queues import QueuesView, QueueView
from cli.top.views.topics import PartitionsView, TopicsView
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import invalid, suggestion
from kraft.admin.operations.watching.watcher import ClusterWatcher

TABS: Final[dict[str, Callable[[Navigator], TopView]]] = {
    "cluster": DashboardView,
    "topics": TopicsView,
    "groups": GroupsView,
    "nodes": NodesView,
    "elections": ElectionsView,
    "doctor": DoctorView,
    "queues": QueuesView,
    "mirrors": MirrorsView,
    "load": LoadView,
}
LISTS: Final = TABS | {"contexts": ContextsView}
DETAILS: Final[dict[str, tuple[str, Callable[[Navigator, str], TopView]]]] = {
    "topic": ("topics", PartitionsView),
    "messages": ("topics", MessagesView),
    "group": ("groups", LagView),
    "queue": ("queues", QueueView),
    "mirror": ("mirrors", MirrorView),
}
"""The views that take a name, each with the list to which Esc leads."""
_QUOTED: Final = re.compile(r"""\\.|'[^']*'|"(?:[^"\\]|\\.)*+\"""")
_OWN_TERMINAL: Final = ("top", "console", "run", "dev", "chaos")
_COMMANDS: Final = [name for name in NOUNS if name not in _OWN_TERMINAL]
_FIRST_WORDS: Final = sorted({*LISTS, *DETAILS, *_COMMANDS, "ctx", "help", "quit"})


def split_words(text: str) -> list[str]:
    """Split as a shell does, without expanding anything. Raises OperationError."""
    if re.search(r"\s[|<>&]", _QUOTED.sub("_", text)):  # `produce orders < file` would write two records
        raise invalid("the prompt has no pipes or redirections", "Filter with /, or use a flag like --file.")
    try:
        return shlex.split(text)
    except ValueError:
        raise invalid("a quote is not closed", "Press : and Up to correct the line.") from None


def command_words(words: Sequence[str]) -> Sequence[str]:
    """The words after an optional `kraft`. Raises OperationError unless they begin with a command."""
    words = (words[1:] if words[0] == "kraft" else words) or ["--help"]
    first = words[0]
    if first in _OWN_TERMINAL:
        raise invalid(
            shell_safe(t"`kraft {first}` runs until it is stopped"), "Start it in another terminal."
        )
    if first in DETAILS:
        raise invalid(f"the view {first} takes one name", f"Write it like :{first} NAME.")
    if first not in (*_COMMANDS, "--help"):
        advice = suggestion(first, _FIRST_WORDS) or "Press ? for help."
        raise invalid(f"{first!r} is neither a view nor a command", advice)
    return words


async def completions(typed: str, watcher: ClusterWatcher, terminal: Terminal) -> list[str]:
    """The choices for the last word of `typed`. Raises OperationError."""
    head, _, word = typed.rpartition(" ")
    match split_words(head):
        case []:
            choices = _FIRST_WORDS
        case ["topic" | "messages"]:
            choices = [topic.name for topic in watcher.topics.topics]
        case ["group"]:
            choices = [group.group_id for group in watcher.groups.groups]
        case ["queue"]:
            choices = [queue.name for queue in watcher.queues.queues]
        case ["ctx"]:
            choices = complete_contexts()
        case ["kraft", *words] | [*words]:
            choices = await asyncio.to_thread(embedded.complete, words, word, terminal)
    return [choice for choice in map(shlex.quote, choices) if choice.startswith(word)]
