"""The page behind `?`."""

from collections.abc import Iterable
from typing import Final

from textual.strip import Strip

from cli.terminal.tables import Styled
from cli.top.drawing.lines import BLANK, beside, line
from cli.top.views.base import Navigator, TextView, TopView

_KEYS: Final = {
    "1 to 9, tab": "switch the view",
    "j k, arrows": "move",
    "g G": "first, last",
    "ctrl+f ctrl+b": "page down, up",
    "left right": "see truncated columns",
    "/": "filter; !WORD excludes",
    "s S": "sort, reverse",
    "ctrl+r": "refresh",
    "esc q": "back",
    "ctrl+c :q": "quit",
}
_PROMPT: Final = {
    ":topics": "also any other tab, mirrors, load, contexts",
    ":topic NAME": "also messages, group, queue, mirror or ctx, with a name",
    ":acls list": "any kraft command; :--help lists them",
    ":kraft doctor": "the command instead of the view",
    "tab, up down": "complete, history",
}
_LEFT_WIDTH: Final = 42


class HelpView(TextView):
    """The keys of all views, and of the view from which the help was opened."""

    def __init__(self, navigator: Navigator, subject: TopView) -> None:
        super().__init__(navigator, "help")
        own = [(action.key, action.label) for action in subject.actions()]
        keys = beside(
            _listed("EVERYWHERE", _KEYS.items()), _listed("THIS VIEW", own) if own else [], _LEFT_WIDTH
        )
        self.pane.content = [*keys, BLANK, *_listed("PROMPT", _PROMPT.items())]


def _listed(title: str, keys: Iterable[tuple[str, str]]) -> list[Strip]:
    return [line(Styled(title, "bold")), *(line(Styled(f"{key:<15}", "cyan"), label) for key, label in keys)]
