"""Lays out the screen: the cluster's state, the tabs, the framed view, and the keys or the prompt."""

from itertools import starmap
from typing import Final

from textual.strip import Strip

from cli.commands.cluster.cluster import health_label
from cli.terminal.tables import Styled
from cli.top.destinations import TABS
from cli.top.drawing.lines import BLANK, fitted, flowed, line, paragraph, spread
from cli.top.navigation import TopNavigator
from cli.top.views.base import brief_time
from kraft.admin.operations.safe_text import counted

SMALLEST_SIZE: Final = (40, 12)
_MARGINS: Final = 4
_MESSAGE_LINES: Final = 3
_SLOW_INTERVAL_MS: Final = 5000


def draw_screen(navigator: TopNavigator, width: int, height: int) -> list[Strip]:
    """Exactly `height` lines of `width` cells. A terminal below SMALLEST_SIZE shows the lower left part."""
    columns = max(width, SMALLEST_SIZE[0])
    rows = max(height, SMALLEST_SIZE[1])
    navigator.width = columns - _MARGINS
    navigator.view.sync()
    header = [_status(navigator, columns), _tabs(navigator, columns)]
    footer = [line(" ") + strip for strip in _footer(navigator, columns - 2)][-(rows // 2) :]
    lines = header + _framed(navigator, columns, rows - len(header) - len(footer)) + footer
    return [fitted(strip, width) for strip in lines[rows - height :]]


def _status(navigator: TopNavigator, width: int) -> Strip:
    context = navigator.context
    cluster = navigator.cluster
    name = f" {context.name.partition(',')[0]}{' (protected)' if context.protected else ''} "
    parts = [Styled(name, f"bold reverse {context.colour or 'blue'}")]
    if navigator.outage:
        parts.append(Styled("● unreachable", "bold red"))
        parts.append(Styled(f"showing the state as of {brief_time(cluster.time_ms).text}" if cluster else ""))
    elif cluster is None:
        parts.append(Styled("connecting…", "dim"))
    else:
        overview = cluster.overview
        running = sum(broker.state == "up" for broker in overview.brokers)
        label = health_label(overview)
        parts.append(Styled(f"● {label.text}", label.style))
        parts.append(Styled(f"{running}/{len(overview.brokers)} brokers"))
        if overview.offline:
            parts.append(Styled(f"{overview.offline:,} offline", "red"))
        if overview.under_replicated:
            parts.append(Styled(f"{overview.under_replicated:,} under-replicated", "yellow"))
        if overview.topics is not None and overview.partitions is not None:
            parts += (
                Styled(counted(overview.topics - overview.internal_topics, "topic")),
                Styled(counted(overview.partitions, "partition")),
            )
    return flowed(map(line, parts), width)[0]


def _tabs(navigator: TopNavigator, width: int) -> Strip:
    """A narrow terminal leaves out the last tabs, but never the open tab."""
    current = navigator.stack[0].title
    hint = _hint("?", "help ")
    tabs = {
        name: line(
            Styled(f" {number} ", "cyan"), Styled(name, "bold underline" if name == current else ""), " "
        )
        for number, name in enumerate(TABS, 1)
    }
    for name in reversed(TABS):
        if name != current and sum(strip.cell_length for strip in (*tabs.values(), hint)) > width:
            del tabs[name]
    shown = Strip.join(tabs.values())
    return spread(shown.crop(0, shown.cell_length - 1), hint, width)


def _framed(navigator: TopNavigator, width: int, height: int) -> list[Strip]:
    view = navigator.view
    cluster = navigator.cluster
    colour = navigator.context.colour or "blue"
    inner_width = width - _MARGINS
    inner_height = height - 2

    def edge(corners: str, left: Strip, right: Strip = BLANK) -> Strip:
        left = left.crop(max(0, left.cell_length + right.cell_length - inner_width))
        rule = line(Styled("─" * (inner_width - left.cell_length - right.cell_length), colour))
        return (
            line(Styled(f"{corners[0]}─", colour))
            + left
            + rule
            + right
            + line(Styled(f"─{corners[1]}", colour))
        )

    body = (view.draw(inner_width, inner_height) + [BLANK] * inner_height)[:inner_height]
    path = "".join(f" {outer_view.title} ▸" for outer_view in navigator.stack[:-1])
    words = view.pane.words
    position = view.pane.position
    title = line(
        Styled(path, "dim"), Styled(f" {view.title} ", "bold"), Styled(words and f"/{words} ", "yellow")
    )
    age = ""
    if (
        cluster
        and cluster.measured_ms
        and cluster.interval_ms > _SLOW_INTERVAL_MS
        and len(navigator.stack) == 1
    ):
        age = f" numbers as of {brief_time(cluster.measured_ms).text}; ctrl+r refreshes "
    left = line(Styled("│ ", colour))
    right = line(Styled(" │", colour))
    return [
        edge("╭╮", title),
        *(left + fitted(strip, inner_width) + right for strip in body),
        edge("╰╯", line(Styled(age, "dim")), line(position and f" {position} ")),
    ]


def _footer(navigator: TopNavigator, width: int) -> list[Strip]:
    view = navigator.view
    typed = navigator.input
    if error := navigator.notice or navigator.outage or view.problem:
        lines = paragraph(error, width, "red")[:_MESSAGE_LINES]
    else:
        lines = [fitted(line(Styled(f"incomplete: {gap}", "yellow")), width) for gap in view.gaps[:1]]
    if typed is not None:
        advice = [
            strip for text in typed.advice for strip in paragraph(text, width, "yellow")[:_MESSAGE_LINES]
        ]
        return [*lines, *advice, typed.draw(width)]
    keys = {action.key: action.label for action in view.actions()}
    height = max(1, len(flowed(starmap(_hint, keys.items()), width)))
    if not navigator.running:  # the keys of all views get no line of their own
        leave = ("escape", "back") if len(navigator.stack) > 1 else ("q", "quit")
        for key, label in (("/", "filter"), (":", "command"), leave):
            keys.setdefault(key, label)
    return lines + flowed(starmap(_hint, keys.items()), width)[:height]


def _hint(key: str, label: str) -> Strip:
    return line(Styled(key.replace("escape", "esc"), "bold cyan"), f" {label}")
