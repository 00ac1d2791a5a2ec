"""The named clusters."""

from collections.abc import Iterator, Sequence
from typing import Final

from cli.contexts.store import ClusterContext, load_contexts
from cli.terminal.tables import Styled
from cli.top.drawing.columns import Column
from cli.top.views.base import KeyAction, Navigator, TableView, draft

_COLUMNS: Final[Sequence[Column[ClusterContext]]] = (
    Column("CONTEXT", lambda context: Styled(context.name, context.colour or "")),
    Column("ADDRESS", lambda context: context.address),
    Column("PROTECTED", lambda context: context.protected),
)


class ContextsView(TableView[ClusterContext]):
    """Switches `kraft top` to another cluster. The current context of other commands stays."""

    interval = 5.0
    empty = "No contexts. Press n to name a cluster."

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "contexts", _COLUMNS, lambda context: context.name)

    async def load(self) -> None:
        """Read the file of contexts."""
        self.loaded = load_contexts().contexts

    def actions(self) -> Iterator[KeyAction]:
        """Switch and add."""
        go = self.navigator
        if context := self.pane.selected:
            yield KeyAction("enter", "switch", lambda: go.switch(context.name))
        advice = "NAME -b HOST:PORT [--colour red] [--protected]"
        yield KeyAction("n", "new", lambda: go.propose(draft("context add"), advice))
