"""The Textual application, which connects the `TopNavigator` to a terminal."""

import asyncio
from typing import Final

from textual import events
from textual.app import App, ComposeResult
from textual.geometry import Region
from textual.strip import Strip
from textual.widget import Widget

from cli.top import keys
from cli.top.drawing.lines import in_ascii
from cli.top.layout import draw_screen
from cli.top.navigation import TopNavigator
from cli.top.views.output import OutputView
from kraft.system.screen_driver import ScreenDriver

_FRAME_PAUSE: Final = 0.1
"""Seconds between two frames for new data. A key gets its frame at once."""


class ScreenLines(Widget):
    """Fills the screen, and sends only changed lines to the terminal."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[Strip] = []

    def show(self, lines: list[Strip]) -> None:
        """Replace the lines."""
        before = self.lines
        self.lines = lines
        for y, strip in enumerate(lines):
            if before[y : y + 1] != [strip]:
                self.refresh(Region(0, y, strip.cell_length, 1))

    def render_line(self, y: int) -> Strip:
        """Called by Textual."""
        return self.lines[y] if y < len(self.lines) else Strip.blank(self.size.width)


class TopApp(App[None]):
    """Uses the terminal's own colours, so light and dark terminals both work."""

    ENABLE_COMMAND_PALETTE = False
    CSS = "ScreenLines { height: 100%; }"

    def __init__(self, navigator: TopNavigator, *, has_unicode: bool = True) -> None:
        super().__init__(ScreenDriver, ansi_color=True)
        self.theme = "ansi-dark"
        self.navigator = navigator
        self.canvas = ScreenLines()
        self._has_unicode = has_unicode

    def compose(self) -> ComposeResult:
        """Called by Textual."""
        yield self.canvas

    def on_load(self) -> None:
        """Called by Textual, which has made tasks eager. The SDK expects a new task to start later."""
        asyncio.get_running_loop().set_task_factory(None)

    def on_mount(self) -> None:
        """Called by Textual."""
        self.navigator.end.add_done_callback(lambda _: self.exit())
        self.app_resume_signal.subscribe(self, lambda _: self.canvas.refresh())
        self.begin_capture_print(self)
        self.navigator.spawn("drawing", self._keep_drawing())

    def on_print(self, event: events.Print) -> None:
        """Called by Textual. `configs check` and `configs show` print without a Terminal."""
        if isinstance(self.navigator.view, OutputView):
            self.navigator.view.terminal.write(event.text)
            self.navigator.changed()

    def on_resize(self) -> None:
        """Called by Textual."""
        self.call_later(self.draw)

    async def on_event(self, event: events.Event) -> None:
        """Called by Textual. Takes all input in its order, ahead of Textual's own bindings."""
        match event:
            case events.Key(key="ctrl+z"):
                self.action_suspend_process()
            case events.Key(key="ctrl+l"):
                self.canvas.refresh()
            case events.Key() if not self.navigator.end.done():
                keys.press(
                    self.navigator, event.character if event.character and event.is_printable else event.key
                )
                self.draw()
            case events.Paste():
                keys.paste(self.navigator, event.text)
                self.draw()
            case _:
                await super().on_event(event)

    def draw(self) -> None:
        """Draw the current state."""
        lines = draw_screen(self.navigator, *self.size)
        self.canvas.show(lines if self._has_unicode else list(map(in_ascii, lines)))

    async def _keep_drawing(self) -> None:
        while not self.navigator.end.done():
            self.navigator.is_stale.clear()
            self.draw()
            await asyncio.sleep(_FRAME_PAUSE)
            await self.navigator.is_stale.wait()

    def _handle_exception(self, error: Exception) -> None:
        """Leave a bug to the command. Textual would print all local variables, which include passwords."""
        self.navigator.fail(error)
        self.panic()
