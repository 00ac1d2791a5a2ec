"""Gives each key to the prompt, to the shown view, or to the keys that all views share."""

import sys
from typing import Final

from cli.top.destinations import TABS
from cli.top.drawing.panes import Pane, TablePane
from cli.top.navigation import TopNavigator
from cli.top.prompt import InputLine
from cli.top.views.base import CommandDraft

_SIDE_SCROLL_CELLS: Final = 16
_TAB_KEYS: Final = {str(number): name for number, name in enumerate(TABS, 1)}


def press(navigator: TopNavigator, key: str) -> None:
    """Act on a printable character, or on another key in Textual's spelling."""
    navigator.notice = ""
    with navigator.failure_as_notice():
        if navigator.input is not None:
            _edit(navigator, navigator.input, key)
        elif action := next((offered for offered in navigator.view.actions() if offered.key == key), None):
            action.act()
        elif key == "/":
            navigator.view.ask_filter()
        elif _scroll(navigator.view.pane, key):
            pass
        elif (command := navigator.running) is None:
            _navigate(navigator, key)
        elif key != "ctrl+c":
            navigator.notice = "The command is still running. Esc interrupts the command."
        elif command.terminal.is_interrupted:
            navigator.quit()
        else:
            command.terminal.interrupt()


def paste(navigator: TopNavigator, text: str) -> None:
    """Insert text into an open prompt. Pasted text never presses Enter or any other key."""
    if navigator.input is not None:
        navigator.input.insert(text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\n"))


def _edit(navigator: TopNavigator, typed: InputLine, key: str) -> None:
    if key == "enter":
        navigator.input = None
        typed.on_enter(typed.text)
    elif key in ("escape", "ctrl+c"):
        navigator.input = None
        typed.on_cancel()
    else:
        typed.press(key)


def _scroll(pane: Pane, key: str) -> bool:
    """Move or sort; returns whether the key is for the pane."""
    match key:
        case "down" | "j":
            pane.move(1)
        case "up" | "k":
            pane.move(-1)
        case "pagedown" | "ctrl+f" | " ":
            pane.move(pane.page)
        case "pageup" | "ctrl+b":
            pane.move(-pane.page)
        case "end" | "G":
            pane.move(sys.maxsize)
        case "home" | "g":
            pane.move(-sys.maxsize)
        case "right":
            pane.shift += _SIDE_SCROLL_CELLS
        case "left":
            pane.shift = max(0, pane.shift - _SIDE_SCROLL_CELLS)
        case "s" if isinstance(pane, TablePane):
            pane.sort_by_next()
        case "S" if isinstance(pane, TablePane):
            pane.reverse()
        case _:
            return False
    return True


def _navigate(navigator: TopNavigator, key: str) -> None:
    match key:
        case ":":
            navigator.propose(CommandDraft(""), "A view such as topics, or any kraft command. Tab completes.")
        case "?":
            navigator.toggle_help()
        case "escape":
            navigator.back()
        case "q" if len(navigator.stack) > 1:
            navigator.back()
        case "q" | "ctrl+c":
            navigator.quit()
        case "ctrl+r":
            navigator.refresh()
        case "tab" | "shift+tab":
            names = list(TABS)
            current = navigator.stack[0].title
            index = names.index(current) if current in names else -1
            navigator.show(names[(index + (1 if key == "tab" else -1)) % len(names)])
        case _ if key in _TAB_KEYS:
            navigator.show(_TAB_KEYS[key])
