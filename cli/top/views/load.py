"""How busy each broker is, and with what."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from textual.strip import Strip

from cli.commands.cluster.doctor import SEVERITY_COLOURS
from cli.terminal.tables import Styled, count, size
from cli.top.drawing.columns import Column, numbers
from cli.top.drawing.lines import paragraph
from cli.top.views.base import Navigator, TableView, facts
from kafkawire.private.load import UNCLASSIFIED, BrokerLoad, LoopLoad
from kraft.admin.operations.cluster.load import describe_loads
from kraft.admin.operations.doctor.load_rules import load_findings

_LEGEND: Final = (
    "The event loop's time in the last 30s: control, replication, requests, responses, background and other. "
    "WAIT is the queueing delay, DIRTY the cleaner's backlog, and COORD the longest coordinator load."
)
_UNKNOWN: Final = (
    "This broker has not reported its load. That needs kraft-node 0.13, and DESCRIBE on the cluster."
)


class LoadRow(NamedTuple):
    """A broker. Its `load` is None if unknown."""

    broker_id: int
    load: BrokerLoad | None


def _percent(share: float | None) -> Styled:
    return count(None) if share is None else Styled(f"{share:.0%}", is_quantity=True)


def _duration(milliseconds: float | None) -> Styled:
    if milliseconds is None:
        return count(None)
    text = f"{milliseconds:.0f}ms" if milliseconds < 1000 else f"{milliseconds / 1000:.1f}s"
    return Styled(text, is_quantity=True)


def _of_loop(figure: Callable[[LoopLoad], float | None]) -> Callable[[LoadRow], float | None]:
    return lambda row: figure(row.load.loop) if row.load and row.load.loop else None


def _class_column(title: str, name: str) -> Column[LoadRow]:
    return numbers(title, _of_loop(lambda loop: loop.utilization.get(name)), _percent, optional=True)


def _node(row: LoadRow) -> Styled:
    finding = next(load_findings(row.broker_id, row.load), None) if row.load else None
    return (
        Styled(f"! {row.broker_id}", SEVERITY_COLOURS[finding.severity])
        if finding
        else Styled(str(row.broker_id))
    )


def _longest_load(row: LoadRow) -> int | None:
    return max(row.load.coordinator_load_ms.values(), default=None) if row.load else None


_COLUMNS: Final[Sequence[Column[LoadRow]]] = (
    Column("NODE", _node, lambda row: row.broker_id),
    numbers("CPU", _of_loop(lambda loop: loop.cpu), _percent),
    _class_column("CTRL", "control"),
    _class_column("REPL", "replication"),
    _class_column("REQ", "requests"),
    _class_column("RESP", "responses"),
    _class_column("BACK", "background"),
    _class_column("OTHER", UNCLASSIFIED),
    numbers("WAIT", _of_loop(lambda loop: loop.client_delay_ms), _duration),
    numbers("DIRTY", lambda row: row.load.cleaner_backlog_bytes if row.load else None, size),
    numbers("COORD", _longest_load, _duration),
)


class LoadView(TableView[LoadRow]):
    """The running brokers. An exclamation mark shows that the doctor has advice on a broker's load."""

    interval = 2.0

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "load", _COLUMNS, lambda row: row.broker_id)

    async def load(self) -> None:
        """Ask each broker."""
        target = self.navigator.target
        await target.open()
        brokers = sorted(target.cluster.brokers)
        asked = await describe_loads(target, brokers)
        self.loaded = [LoadRow(broker, asked.responses.get(broker)) for broker in brokers]
        self.gaps = asked.gaps

    def summary(self, width: int) -> list[Strip]:
        """The meaning of the columns."""
        return paragraph(_LEGEND, width, "dim")

    def details(self, row: LoadRow, width: int) -> list[Strip]:
        """The doctor's advice, and the queueing delay of each class."""
        if row.load is None:
            return paragraph(_UNKNOWN, width, "dim")
        lines: list[Strip] = []
        for finding in load_findings(row.broker_id, row.load):
            lines += paragraph(finding.summary, width, SEVERITY_COLOURS[finding.severity])
            lines += paragraph(finding.advice, width)
        delays = row.load.loop.delay_ms if row.load.loop else {}
        return lines + facts({f"{name} wait": _duration(ms) for name, ms in delays.items()}, width)
