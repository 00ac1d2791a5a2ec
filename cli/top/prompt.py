"""The input line for commands, filters and answers.

Textual's Input gets keys through the focus, which moves later than a fast typist or a paste over ssh. Keys
for a prompt would then act on the view, so this editor takes each key synchronously.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

from textual.strip import Strip

from cli.terminal.tables import Styled
from cli.top.drawing.lines import line

MAX_INPUT: Final = 65_536


@dataclass
class InputLine:
    """An editable line, with the cursor between `before` and `after`. `advice` is shown above the line."""

    label: str
    on_enter: Callable[[str], object]
    before: str = ""
    after: str = ""
    advice: Sequence[str] = ()
    on_change: Callable[[str], object] = lambda _: None
    on_cancel: Callable[[], object] = lambda: None
    on_tab: Callable[[InputLine], object] = lambda _: None
    history: Sequence[str] = ()
    is_secret: bool = False
    _age: int = 0
    _draft: str = ""

    @property
    def text(self) -> str:
        """The whole input."""
        return self.before + self.after

    def insert(self, text: str) -> None:
        """Insert typed or pasted text, unless the input would get too long."""
        if len(self.text) + len(text) > MAX_INPUT:
            self.advice = [f"The input is limited to {MAX_INPUT:,} characters."]
            return
        self.before += text
        self.on_change(self.text)

    def press(self, key: str) -> None:
        """Insert a character, or edit as a shell does."""
        text = self.text
        match key:
            case "left" | "ctrl+b":
                self.after = self.before[-1:] + self.after
                self.before = self.before[:-1]
            case "right" | "ctrl+f":
                self.before = self.before + self.after[:1]
                self.after = self.after[1:]
            case "home" | "ctrl+a":
                self.before = ""
                self.after = text
            case "end" | "ctrl+e":
                self.before = text
                self.after = ""
            case "backspace":
                self.before = self.before[:-1]
            case "delete" | "ctrl+d":
                self.after = self.after[1:]
            case "ctrl+w":
                self.before = self.before[: self.before.rstrip().rfind(" ") + 1]
            case "ctrl+u":
                self.before = ""
            case "ctrl+k":
                self.after = ""
            case "up" | "down":
                self._recall(self._age + (1 if key == "up" else -1))
            case "tab":
                self.on_tab(self)
            case _ if len(key) == 1:
                self.insert(key)
                return
        if self.text != text:
            self.on_change(self.text)

    def complete(self, choices: Sequence[str]) -> None:
        """Extend the word before the cursor as far as the `choices` agree, and list the choices."""
        word = self.before.rpartition(" ")[2]
        agreed = takewhile(lambda column: len(set(column)) == 1, zip(*choices, strict=False))
        self.insert("".join(column[0] for column in agreed)[len(word) :] + " " * (len(choices) == 1))
        self.advice = [] if len(choices) == 1 else ["  ".join(choices[:100]) or "No completion. Try --help."]

    def draw(self, width: int) -> Strip:
        """The line, scrolled so that the cursor is visible."""
        before, after = (
            re.sub(".", "*", text) if self.is_secret else text for text in (self.before, self.after)
        )
        label = line(Styled(self.label, "bold cyan"))
        typed = line(before[-width:], Styled(after[:1] or " ", "reverse"))
        hidden = max(0, label.cell_length + typed.cell_length + 1 - width)
        return label + typed.crop(hidden) + line(after[1:width])

    def _recall(self, age: int) -> None:
        if 0 <= age <= len(self.history):
            self._draft = self._draft if self._age else self.text
            self._age = age
            self.before = self.history[-age] if age else self._draft
            self.after = ""
