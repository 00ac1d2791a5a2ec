"""Gives two products the same load in turns, and judges both by the same rules."""

import contextlib
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from benchmarks import clients
from benchmarks.bench import Bench, Measured
from benchmarks.comparison.warming import SHORTEST, warm_up
from benchmarks.figures import Figure, Other, compared, percentile, shown
from benchmarks.loads import Client
from benchmarks.rivals import Rival

ROUNDS = 5

_topics = (f"topic-{number}" for number in itertools.count())


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of one turn, by name and unit. One of the names is `CPU`."""

    values: Mapping[tuple[str, str], float]
    has_kept_up: bool = True

    @classmethod
    def of(cls, measured: Measured, count: int, noun: str, waits: Sequence[float] = ()) -> Outcome:
        """The outcome of `count` operations, of which some have taken `waits` seconds."""
        values = {
            ("CPU", f"µs/{noun}"): measured.total_cpu / count * 1e6,
            ("rate", f"{noun}s/s"): count / measured.seconds,
        }
        if waits:
            values["p99", "ms"] = percentile(waits, 0.99) * 1000
        return cls(values)

    @property
    def cpu(self) -> float:
        """The nodes' CPU for one operation."""
        return next(value for (name, _), value in self.values.items() if name == "CPU")


@dataclass(frozen=True, slots=True)
class Side:
    """One listener of one product."""

    bench: Bench
    rival: Rival
    client: Client

    def new_topic(self, partitions: int = 1, config: dict[str, str] | None = None) -> str:
        """Create a topic with a replica on each node."""
        topic = next(_topics)
        clients.create_topic(self.rival.bootstrap, topic, partitions, len(self.rival.processes), config)
        return topic

    def metered(self, label: str) -> contextlib.AbstractContextManager[Measured]:
        """Measure the time of a block, and the CPU of all nodes."""
        return self.bench.metered(f"{self.rival.title} {label}", self.rival.pids)

    def scaled(self, operations: int) -> int:
        """The operations of a turn, which are fewer with `--quick`."""
        return self.bench.rounds(operations, operations // 5)


Turn = Callable[[], Outcome]


@dataclass(frozen=True, slots=True)
class Workload:
    """A load. `prepare` connects its clients."""

    title: str
    prepare: Callable[[Side], contextlib.AbstractContextManager[Turn]]
    nodes: int = 1
    is_encrypted: bool = False
    shortest_warm_up: float = SHORTEST


def in_turns(bench: Bench, load: Workload, pair: Sequence[Rival], other: str) -> list[Figure]:
    """Warm both products up, and measure the rounds. `other` is the name of the second product."""
    bench.say(load.title)
    with contextlib.ExitStack() as stack:
        sides = [Side(bench, rival, rival.client(is_encrypted=load.is_encrypted)) for rival in pair]
        own_turn, their_turn = (stack.enter_context(load.prepare(side)) for side in sides)
        own_turn()  # an interpreter needs no long warm-up
        if pair[1].is_kafka:
            warm_up(bench, lambda: their_turn().cpu, load.shortest_warm_up)
        else:
            their_turn()
        own = []
        theirs = []
        for _ in range(bench.rounds(ROUNDS, 1)):
            pair[1].settle()
            own.append(own_turn())
            pair[0].settle()
            theirs.append(their_turn())
            bench.say(f"CPU: {shown(own[-1].cpu)} against {shown(theirs[-1].cpu)}")
    return list(medians(load.title, own, other, theirs))


def medians(title: str, own: Sequence[Outcome], other: str, theirs: Sequence[Outcome]) -> Iterator[Figure]:
    """The medians of the rounds. A product has figures only if it has kept up in most rounds."""
    for name, unit in own[0].values:
        ours, others = ([outcome.values[name, unit] for outcome in side] for side in (own, theirs))
        figure = compared(f"{title}: {name}", unit, ours, other, others)
        if not _has_kept_up(theirs):
            figure = replace(figure, beside=(Other(other, None),))
        yield replace(figure, has_kept_up=_has_kept_up(own))


def _has_kept_up(rounds: Sequence[Outcome]) -> bool:
    return 2 * sum(each.has_kept_up for each in rounds) > len(rounds)
