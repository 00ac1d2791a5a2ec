"""A terminal in memory that counts as interactive."""

import io

from cli.frame.connection import ConnectionOptions
from cli.terminal.streams import Terminal


class Screen(io.StringIO):
    def isatty(self) -> bool:
        return True


def seated(typed: str = "", defaults: ConnectionOptions | None = None) -> Terminal:
    return Terminal(Screen(), Screen(), Screen(typed), defaults)
