"""The mirrors, and the topics of one mirror."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from textual.strip import Strip

from cli.commands.mirrors.views import lag_cell
from cli.terminal.tables import Styled, age, size
from cli.top.drawing.columns import Column, numbers
from cli.top.drawing.lines import paragraph
from cli.top.views.base import KeyAction, Navigator, TableView, draft, facts
from cli.top.views.topics import PartitionsView
from kraft.admin.operations.mirrors.problems import Problem
from kraft.admin.operations.mirrors.status import MirroredTopic, MirrorStatus, describe_mirror, list_mirrors

_COLOURS: Final = {"mirroring": "green", "stopped": "dim"}


def _state(word: str) -> Styled:
    return Styled(word, _COLOURS.get(word, "yellow"))


def _kinds(problems: Sequence[Problem]) -> Styled:
    return Styled(",".join(dict.fromkeys(problem.kind.value for problem in problems)), "bold red")


_MIRRORS: Final[Sequence[Column[MirrorStatus]]] = (
    Column("MIRROR", lambda row: row.name),
    Column("STATE", lambda row: _state(row.state)),
    numbers("TOPICS", lambda row: len(row.topics)),
    Column("LAG", lag_cell, lambda row: row.lag),
    Column("BEHIND", lambda row: age(row.lag_ms), lambda row: row.lag_ms),
    Column("PROBLEMS", lambda row: _kinds(row.problems)),
    Column("SOURCE", lambda row: row.source, optional=True),
)


class MirrorsView(TableView[MirrorStatus]):
    """All mirrors."""

    interval = 2.0
    empty = "No mirrors. A mirror copies another cluster's topics with their offsets; n creates one."

    def __init__(self, navigator: Navigator) -> None:
        super().__init__(navigator, "mirrors", _MIRRORS, lambda row: row.name)

    async def load(self) -> None:
        """Describe the mirrors."""
        listed = await list_mirrors(self.navigator.target)
        self.loaded = listed.mirrors
        self.gaps = listed.gaps

    def details(self, mirror: MirrorStatus, width: int) -> list[Strip]:
        """The first problems."""
        return _explained(mirror.problems, width)

    def actions(self) -> Iterator[KeyAction]:
        """Open, change and create."""
        go = self.navigator
        mirror = self.pane.selected
        if mirror:
            name = mirror.name
            yield KeyAction("enter", "topics", lambda: go.push(MirrorView(go, name)))
            yield from _actions(go, mirror)
        if self.loaded is not None:
            advice = "NAME --source HOST:PORT --all"
            yield KeyAction("n", "new", lambda: go.propose(draft("mirrors create"), advice))


class MirrorView(TableView[MirroredTopic]):
    """A mirror's totals, and the lag of each topic."""

    interval = 2.0
    empty = "The mirror has no topics."

    def __init__(self, navigator: Navigator, name: str) -> None:
        self._name = name
        self._mirror: MirrorStatus | None = None
        self._problems: dict[str | None, list[Problem]] = {}
        """By topic. None has the problems that belong to no row."""
        columns: list[Column[MirroredTopic]] = [
            Column("TOPIC", lambda row: row.name),
            Column("STATE", lambda row: _state(row.state.value)),
            numbers("PARTITIONS", lambda row: row.partition_count),
            Column("LAG", lag_cell, lambda row: row.lag),
            Column("BEHIND", lambda row: age(row.lag_ms), lambda row: row.lag_ms),
            Column("PROBLEMS", lambda row: _kinds(self._problems.get(row.name, ()))),
        ]
        super().__init__(navigator, f"mirror {name}", columns, lambda row: row.name)

    async def load(self) -> None:
        """Describe the mirror."""
        mirror = await describe_mirror(self.navigator.target, self._name)
        self._mirror = mirror
        self.loaded = mirror.topics
        self.gaps = mirror.gaps
        self._problems = {None: [], **{topic.name: [] for topic in mirror.topics}}
        for problem in mirror.problems:
            self._problems.get(problem.topic, self._problems[None]).append(problem)

    def summary(self, width: int) -> list[Strip]:
        """The totals, and the problems that belong to no row."""
        mirror = self._mirror
        if mirror is None:
            return []
        groups = Counter(group.state.value for group in mirror.groups)
        return facts(
            {
                "state": _state(mirror.state),
                "source": mirror.source,
                "lag": lag_cell(mirror),
                "behind": age(mirror.lag_ms),
                "copied": size(mirror.copied_bytes),
                "groups": ", ".join(f"{number:,} {state}" for state, number in groups.items()) or None,
            },
            width,
        ) + _explained(self._problems[None], width)

    def details(self, topic: MirroredTopic, width: int) -> list[Strip]:
        """The topic's first problems."""
        return _explained(self._problems.get(topic.name, ()), width)

    def actions(self) -> Iterator[KeyAction]:
        """Open a topic, and change the mirror."""
        go = self.navigator
        topic = self.pane.selected
        if topic:
            name = topic.name
            yield KeyAction("enter", "partitions", lambda: go.push(PartitionsView(go, name)))
        if self._mirror is not None:
            yield from _actions(go, self._mirror)


def _explained(problems: Sequence[Problem], width: int) -> list[Strip]:
    """The first problem of each kind, with its remedy."""
    lines = []
    for kind, number in Counter(problem.kind for problem in problems).items():
        first = next(problem for problem in problems if problem.kind is kind)
        lines += paragraph(
            first.summary + (f" (and {number - 1:,} more)" if number > 1 else ""), width, "red"
        )
        lines += paragraph(first.remedy, width)
    return lines


def _actions(go: Navigator, mirror: MirrorStatus) -> Iterator[KeyAction]:
    yield KeyAction("d", "describe", lambda: go.run(draft("mirrors describe", mirror.name)))
    if mirror.state != "stopped":
        verb = "resume" if mirror.state == "paused" else "pause"
        yield KeyAction("p", verb, lambda: go.propose(draft(f"mirrors {verb}", mirror.name)))
        advice = "Enter previews all topics; or name some topics"
        yield KeyAction("P", "promote", lambda: go.propose(draft("mirrors promote", mirror.name), advice))
