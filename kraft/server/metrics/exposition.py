"""Builds the text of a scrape in short steps of the event loop.

prometheus-client writes each metric's header and the node's single samples. Series that grow with the cluster
are written as rows: the library takes a second for 50,000 samples.
"""

import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from itertools import islice
from typing import Final

from prometheus_client import Metric, generate_latest
from prometheus_client.registry import Collector

from kraft.server.metrics.naming import MetricNames, MetricSpec, NameFamily
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace

SCRAPED_ITEMS_PER_STEP: Final = 50
PIECE: Final = 64 * 1024
"""Bytes of text that are compressed and sent at once."""
MAX_BYTES: Final = 64 * 1024 * 1024
"""Bytes of the rows of one scope. Further rows are dropped."""

SeriesRow = tuple[str, Sequence[float]]
"""Labels as text, and a value for each of several metrics. Booleans must be converted to integers."""


def label(name: str, value: str) -> str:
    """One label as text. Topic names and numbers need no escapes."""
    escaped = value.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
    return f'{name}="{escaped}"'


def scrape_pace(now: Callable[[], float] = time.monotonic) -> Pace:
    """The turns of a scrape: short on an idle node, and long on a busy node, lest the scrape time out."""
    return Pace(now, WorkClass.BACKGROUND, backlog=1.0)


class _Family(Collector):
    """The samples and rows of one metric."""

    def __init__(self, name: str, kind: str, doc: str) -> None:
        self.name = name
        self.metric = Metric(name.removesuffix("_total") if kind == "counter" else name, doc, kind)
        self.rows: list[bytes] = []

    def collect(self) -> Iterable[Metric]:
        return [self.metric]


class Exposition:
    """The text of one scope, in Prometheus's format 0.0.4."""

    def __init__(self, names: NameFamily, max_bytes: int = MAX_BYTES) -> None:
        self.dropped = 0
        """Samples that exceeded a limit."""
        self._names = names
        self._room = max_bytes
        self._families: dict[str, _Family] = {}
        self.pause = scrape_pace().pause

    @property
    def is_full(self) -> bool:
        """Whether further rows would be dropped."""
        return self._room <= 0

    async def chunks[T](self, items: Iterable[T]) -> AsyncIterator[list[T]]:
        """Iterate with pauses. `items` must tolerate changes of the node's state in between."""
        rest = iter(items)
        while chunk := list(islice(rest, SCRAPED_ITEMS_PER_STEP)):
            yield chunk
            await self.pause()

    def add(self, metric: MetricSpec, value: float | None, *labels: object) -> None:
        """Add a sample, unless its value is unknown. Trailing labels may be omitted."""
        if value is None:
            return
        for spelling in metric.spellings(self._names):
            named = dict(zip(spelling.labels, map(str, labels), strict=False))
            self._family(spelling, metric.doc).metric.add_sample(spelling.name, named, value)

    async def add_rows(self, metrics: Sequence[MetricSpec], rows: Iterable[SeriesRow]) -> None:
        """Add the samples of metrics that share their labels."""
        families = [self._family(metric.spelling(self._names), metric.doc) for metric in metrics]
        async for chunk in self.chunks(rows):
            if self.is_full:
                self.dropped += len(chunk) * len(families)
                continue
            for column, family in enumerate(families):
                name = family.name
                lines = [f"{name}{{{labels}}} {values[column]}\n" for labels, values in chunk]
                family.rows.append("".join(lines).encode(errors="replace"))
                self._room -= len(family.rows[-1])

    async def finish(self) -> list[bytes]:
        """The text, in pieces of about PIECE bytes."""
        pieces = []
        piece = bytearray()
        for name in tuple(self._families):
            family = self._families.pop(name)
            piece += generate_latest(family)
            for text in family.rows:
                piece += text
                if len(piece) >= PIECE:
                    pieces.append(bytes(piece))
                    piece.clear()
                    await self.pause()
            await self.pause()
        return [*pieces, bytes(piece)]

    def _family(self, spelling: MetricNames, doc: str) -> _Family:
        if spelling.name not in self._families:
            self._families[spelling.name] = _Family(spelling.name, spelling.type, doc)
        return self._families[spelling.name]
