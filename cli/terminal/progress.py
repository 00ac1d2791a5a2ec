"""Progress bars on stderr. A bar appears only on a screen, and vanishes at the end."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from cli.terminal.streams import Terminal
from kraft.admin.operations.safe_text import printable
from kraft.admin.operations.units import format_size


class ProgressBar:
    """Counts finished work. The total is None while it is unknown."""

    def __init__(
        self, total: float | None, draw: Callable[[float, float | None], None] | None = None
    ) -> None:
        self._total = total
        self._draw = draw
        self.update(0)

    def update(self, done: float, total: float | None = None) -> None:
        """Set the finished amount, and optionally a new total."""
        if total is not None:
            self._total = total
        if self._draw is not None:
            self._draw(done, self._total)


@contextmanager
def progress_bar(terminal: Terminal, label: str, total: float | None, unit: str) -> Iterator[ProgressBar]:
    """Show a bar within this context. `unit` is `bytes`, or the plural of the counted things."""
    if not terminal.err.isatty():
        yield ProgressBar(total)
        return
    from rich import progress
    from rich.console import Console

    def draw(done: float, total: float | None) -> None:
        known = [done] if total is None else [done, total]
        amount = " of ".join(format_size(number) if unit == "bytes" else f"{number:,.0f}" for number in known)
        bars.update(
            task, completed=done, total=total, amount=amount if unit == "bytes" else f"{amount} {unit}"
        )

    bars = progress.Progress(
        progress.TextColumn("{task.description}", markup=False),
        progress.BarColumn(),
        progress.TaskProgressColumn(),
        progress.TextColumn("{task.fields[amount]}"),
        progress.TimeRemainingColumn(),
        console=Console(file=terminal.err),
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    )
    task = bars.add_task(printable(label), total=total, amount="")
    with bars:
        bars.console.show_cursor()  # a killed command could not bring the cursor back
        terminal.has_progress_bar = True
        try:
            yield ProgressBar(total, draw)
        finally:
            terminal.has_progress_bar = False
