"""The panels of a run's chart, stacked on one time axis."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.patches import Rectangle
from matplotlib.ticker import FuncFormatter, MaxNLocator

from chaos.report.report import FaultSpan, Latency, Rates, RunRecord

MIN_SHARE = 0.004
"""Minimum width of a fault's bar, as a fraction of the run: a kill has no duration."""
BAR = 0.62
"""Bar height as a fraction of its lane."""
MAX_LANES = 24
MOST_STEPS = 720
MANY_STEPS = 250
"""Step count from which lines are drawn thin, to keep the steps visible."""
MAX_CHARACTERS = 14
CLUSTER = "cluster"
"""The lane of faults whose target is not a node."""
FAULT_COLOURS = (
    "#e0533d", "#3b82c4", "#e39b2d", "#5aa469", "#9467bd", "#c2699f", "#8c6d46", "#17a2b8", "#8a8f98",
    "#b5b52a", "#f08a7a", "#7fb2e5", "#f2c57c", "#93cfa0", "#bfa2db", "#e6a5cc", "#c4a883", "#7fd1de",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Palette:
    """The colours of text, lines and warnings."""

    ink: str
    faint: str
    grid: str
    blue: str
    green: str
    amber: str
    grey: str
    red: str


def length_of(record: RunRecord) -> float:
    """Length of the time axis in seconds."""
    return max(record.duration, 1.0)


def lanes_of(record: RunRecord) -> list[str]:
    """The timeline's rows: nodes, other fault targets, and the cluster if needed."""
    lanes = list(dict.fromkeys(record.nodes))
    for fault in record.faults:
        if fault.target and fault.target not in lanes and len(lanes) < MAX_LANES - 1:
            lanes.append(fault.target)
    if any(fault.target not in lanes for fault in record.faults):
        lanes.append(CLUSTER)
    return lanes or [CLUSTER]


def fault_colours(faults: Sequence[FaultSpan]) -> dict[str, str]:
    """A colour for each fault kind, in order of first occurrence."""
    kinds = dict.fromkeys(fault.kind for fault in faults)
    return {kind: FAULT_COLOURS[number % len(FAULT_COLOURS)] for number, kind in enumerate(kinds)}


def shortened(text: str, length: int = MAX_CHARACTERS) -> str:
    """Truncate `text` to `length` characters."""
    return text if len(text) <= length else text[: length - 1] + "…"


def clock_text(seconds: float, step: float = 1.0) -> str:
    """Format an axis label: `12 s`, `3:20`, `1:03:20`. Small steps show tenths of a second."""
    if seconds < 60 and step < 30:
        return f"{seconds:.0f} s" if step >= 1 else f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 60:
        return f"{minutes}:{rest:02d}"
    return f"{minutes // 60}:{minutes % 60:02d}:{rest:02d}"


def draw_faults(axes: Axes, record: RunRecord, lanes: Sequence[str], palette: Palette) -> None:
    """Draw a lane of faults per node, a lane of elections and a lane of outages.

    The bar of fault n has the id `fault-n`.
    """
    colours = fault_colours(record.faults)
    shortest = MIN_SHARE * length_of(record)
    rows = {lane: row for row, lane in enumerate(lanes)}
    for number, fault in enumerate(record.faults):
        row = rows.get(fault.target, rows.get(CLUSTER, 0))
        end = record.duration if fault.end is None else fault.end
        length = max(end - fault.start, shortest)
        bar = Rectangle((fault.start, row - BAR / 2), length, BAR, color=colours[fault.kind], linewidth=0)
        bar.set_gid(f"fault-{number}")
        axes.add_patch(bar)
    elections = len(lanes)
    silence = len(lanes) + 1
    times = [election.at for election in record.elections]
    axes.plot(times, [elections] * len(times), "|", color=palette.ink, markersize=9, markeredgewidth=1.2)
    windows = [(gap.start, max(gap.end - gap.start, shortest / 3)) for gap in record.unavailable]
    axes.broken_barh(windows, (silence - BAR / 2, BAR), color=palette.red, linewidth=0)
    axes.set_ylim(len(lanes) + 1.6, -0.6)
    axes.set_yticks(range(len(lanes) + 2), [*map(shortened, lanes), "elections", "unavailable"])
    axes.axhline(len(lanes) - 0.5, color=palette.grid, linewidth=0.8)
    title = f"Faults ({len(record.faults):,}) and elections ({len(record.elections):,})"
    axes.set_title(title, color=palette.ink)
    if not record.faults:
        axes.text(0.5 * length_of(record), 0, "no faults", ha="center", va="center", color=palette.faint)


def draw_rates(axes: Axes, record: RunRecord, palette: Palette) -> None:
    """Draw acknowledged and read records per second. A long run shows means over several seconds."""
    groups = grouped(record.rates)
    times = [group[0].at for group in groups]
    acknowledged = [fmean(rates.acknowledged for rates in group) for group in groups]
    read = [fmean(rates.read for rates in group) for group in groups]
    _steps(axes, record, times, read, palette.green, 1.1)
    _steps(axes, record, times, acknowledged, palette.blue, 1.3, filled=True)
    axes.set_title("Records a second", color=palette.ink)
    axes.yaxis.set_major_locator(MaxNLocator(4, integer=True))
    axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.0f}"))
    axes.set_ylim(0, 1.08 * max([1.0, *acknowledged, *read]))
    axes.grid(True, axis="y", color=palette.grid, linewidth=0.8)
    _keys(axes, {"acknowledged": palette.blue, "read": palette.green}, palette, empty=not record.rates)


def draw_latencies(axes: Axes, record: RunRecord, palette: Palette) -> None:
    """Draw latency percentiles on a logarithmic scale. A long run shows the worst of several intervals."""
    groups = grouped(record.latencies)
    times = [group[0].at for group in groups]
    lines = {
        "p50": (palette.blue, [max(latency.p50 for latency in group) for group in groups]),
        "p99": (palette.amber, [max(latency.p99 for latency in group) for group in groups]),
        "longest": (palette.grey, [max(latency.longest for latency in group) for group in groups]),
    }
    axes.set_yscale("log")
    values = [max(value, 0.001) for _, line in lines.values() for value in line] or [1.0, 1000.0]
    for colour, line in reversed(lines.values()):
        _steps(axes, record, times, [max(value, 0.001) for value in line], colour, 1.2)
    axes.set_title("Acknowledgement latency", color=palette.ink)
    axes.set_ylim(min(values) / 1.5, max(values) * 1.6)
    axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: _duration(value)))
    axes.yaxis.set_minor_formatter(FuncFormatter(lambda *_: ""))
    axes.grid(True, axis="y", color=palette.grid, linewidth=0.8)
    colours = {name: colour for name, (colour, _) in lines.items()}
    _keys(axes, colours, palette, empty=not record.latencies)


def grouped[Interval: (Rates, Latency)](intervals: Sequence[Interval]) -> list[Sequence[Interval]]:
    """Group adjacent intervals if there are too many to distinguish."""
    size = max(1, -(-len(intervals) // MOST_STEPS))
    return [intervals[start : start + size] for start in range(0, len(intervals), size)]


def _steps(
    axes: Axes,
    record: RunRecord,
    times: Sequence[float],
    values: Sequence[float],
    colour: str,
    width: float,
    *,
    filled: bool = False,
) -> None:
    """Draw one step per interval. The last step repeats the previous width, clipped to the run."""
    if not times:
        return
    usual = times[-1] - times[-2] if len(times) > 1 else 1.0
    stretched = [*times, max(times[-1], min(times[-1] + usual, length_of(record)))]
    closed = [*values, values[-1]]
    width *= 0.6 if len(times) > MANY_STEPS else 1.0
    axes.step(stretched, closed, where="post", color=colour, linewidth=width)
    if filled:
        axes.fill_between(stretched, closed, step="post", color=colour, alpha=0.18, linewidth=0)


def _duration(milliseconds: float) -> str:
    return f"{milliseconds / 1000:g} s" if milliseconds >= 1000 else f"{milliseconds:g} ms"


def _keys(axes: Axes, names: Mapping[str, str], palette: Palette, *, empty: bool) -> None:
    if empty:
        where = axes.transAxes
        axes.text(0.5, 0.5, "nothing was measured", transform=where, ha="center", color=palette.faint)
        return
    lines = [Line2D([], [], color=colour, linewidth=2, label=name) for name, colour in names.items()]
    axes.legend(
        handles=lines,
        loc="lower right",
        bbox_to_anchor=(1.0, 0.98),
        ncols=len(lines),
        frameon=False,
        labelcolor=palette.ink,
    )
