"""The configs of a topic or a broker."""

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.terminal.tables import Styled
from cli.top.drawing.columns import Column
from cli.top.drawing.lines import BLANK, paragraph
from cli.top.views.base import KeyAction, Navigator, TableView, draft
from kraft.admin.operations.configs.reading import ConfigScope, DescribedConfig, describe_configs

_COLUMNS: Final[Sequence[Column[DescribedConfig]]] = (
    Column("KEY", lambda config: Styled(config.key, "" if config.is_default else "bold")),
    Column("VALUE", lambda config: Styled("<hidden>", "dim") if config.sensitive else config.value),
    Column("SOURCE", lambda config: Styled(config.source, "dim" if config.is_default else "yellow")),
    Column("DEFAULT", lambda config: "" if config.is_default else config.default, optional=True),
)
_DETAIL_LINES: Final = 4
_HTML_TAG: Final = re.compile(r"</?[a-z][^<>]*>")


class ConfigsView(TableView[DescribedConfig]):
    """All keys of a resource. Keys that differ from their defaults come first."""

    interval = 5.0

    def __init__(self, navigator: Navigator, scope: ConfigScope, name: str) -> None:
        super().__init__(navigator, f"configs of {scope.label(name)}", _COLUMNS, lambda config: config.key)
        self._scope = scope
        self._name = name

    async def load(self) -> None:
        """Describe the configs."""
        listed = await describe_configs(self.navigator.target, self._scope, [self._name], documented=True)
        self.loaded = sorted(listed.resources[0].configs, key=lambda config: config.is_default)

    def details(self, config: DescribedConfig, width: int) -> list[Strip]:
        """The broker's documentation of the key. The height is fixed, so the table does not jump."""
        text = " ".join(_HTML_TAG.sub("", config.documentation or "").split())
        lines = paragraph(
            f"{config.key}{' (read-only)' if config.read_only else ''}: {text}".removesuffix(": "), width
        )
        return (lines + [BLANK] * _DETAIL_LINES)[:_DETAIL_LINES]

    def actions(self) -> Iterator[KeyAction]:
        """Set or unset the selected key."""
        go = self.navigator
        config = self.pane.selected
        if config is None or config.read_only:
            return
        resource = f"--{self._scope} {shlex.quote(self._name)}"
        edit = draft(f"configs set {resource}", flags=shlex.quote(f"{config.key}={config.value or ''}"))
        yield KeyAction("e", "edit", lambda: go.propose(edit, "Change the value, then press Enter."))
        if config.source == self._scope:
            unset = draft(f"configs unset {resource}", config.key)
            yield KeyAction(
                "ctrl+d", "unset", lambda: go.confirm(unset, "The inherited value applies again.")
            )
