"""Prints the difference of two schemas."""

from collections.abc import Iterable, Iterator
from typing import Final

from cli.terminal.tables import Block, Styled
from kraft.admin.operations.schemas.texts import DifferenceLine

_COLOURS: Final = {"+": "green", "-": "red"}


def difference_view(lines: Iterable[DifferenceLine], indent: str = "") -> Iterator[Block]:
    """Each line after its sign."""
    for line in lines:
        text = f"{indent}{line.sign} {line.text.expandtabs(4)}".rstrip()
        yield Styled(text, _COLOURS[line.sign]) if line.sign in _COLOURS else text
