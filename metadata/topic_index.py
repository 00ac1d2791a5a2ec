"""Finds the partitions of a broker, or those in an unusual state, without a search of all topics.

The index follows from the topics alone, and is not stored. `TopicsImage.changed` keeps it current.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import lru_cache
from itertools import compress, count
from operator import is_not
from typing import Final, NamedTuple

from kafkawire.shared_map import Index, IndexWriter
from metadata.records import NO_LEADER
from metadata.topic_image import PartitionImage, TopicImage


class Trait(Enum):
    """A state that few partitions or topics of a healthy cluster are in."""

    LEADERLESS = auto()
    PREFERRED_FOLLOWS = auto()
    """The preferred leader is in sync, but does not lead."""
    REASSIGNING = auto()
    HAS_OFFLINE_REPLICA = auto()
    MIRRORED = auto()
    """A trait of the topic, which lists no partitions."""
    RESTORED = auto()
    """A trait of the topic, which lists no partitions: see `TopicImage.restored`."""
    GROWING = auto()
    """A trait of the topic, which lists no partitions: see `TopicImage.is_growing`."""
    MIN_ISR_UNSETTLED = auto()
    """A trait of the topic, which lists no partitions: its default minimum may rise or fall."""


class WithElr(NamedTuple):
    """Partitions with an ISR of this size, and replicas in `elr` or `unclean_elr`."""

    in_sync: int


Label = int | Trait | WithElr
"""The id of a broker that holds a replica, or a state."""


class BrokerLoad(NamedTuple):
    """The number of partitions in which a broker has each role."""

    replicas: int
    leaders: int
    preferred: int
    in_sync: int
    eligible: int


class TopicIndex(NamedTuple):
    """The partition numbers under each label, by topic name, and the counts that decisions need."""

    numbers: Index[Label, str, tuple[int, ...]]
    replicas: Mapping[int, int]
    leaders: Mapping[int, int]
    """By broker id, like the other roles. NO_LEADER counts the partitions without a leader."""
    preferred: Mapping[int, int]
    in_sync: Mapping[int, int]
    eligible: Mapping[int, int]
    sizes: Mapping[int, int]
    """The partitions by their number of replicas."""


EMPTY_INDEX: Final = TopicIndex({}, {}, {}, {}, {}, {}, {})


def replaced_numbers(old: TopicImage, new: TopicImage) -> Iterator[int]:
    """The partitions of both images that are not the identical object.

    Often one of ten thousand partitions has changed, so the others must be cheap.
    """
    return compress(count(), map(is_not, old.partitions, new.partitions, strict=False))


def _preferred(partition: PartitionImage) -> int:
    """Accepts an empty list of replicas: that is for the invariants to report."""
    return partition.replicas[0] if partition.replicas else NO_LEADER


def _traits(partition: PartitionImage) -> tuple[Label, ...]:
    traits: tuple[Label, ...] = ()
    if partition.leader == NO_LEADER:
        traits += (Trait.LEADERLESS,)
    if partition.elr or partition.unclean_elr:
        traits += (WithElr(len(partition.isr)),)
    if (preferred := _preferred(partition)) != partition.leader and preferred in partition.isr:
        traits += (Trait.PREFERRED_FOLLOWS,)
    if partition.adding or partition.removing:
        traits += (Trait.REASSIGNING,)
    if partition.offline:
        traits += (Trait.HAS_OFFLINE_REPLICA,)
    return traits


def _topic_traits(topic: TopicImage | None) -> tuple[Trait, ...]:
    if topic is None:
        return ()
    traits: tuple[Trait, ...] = ()
    if topic.mirrored is not None:
        traits += (Trait.MIRRORED,)
    if topic.restored is not None:
        traits += (Trait.RESTORED,)
    if topic.is_growing:
        traits += (Trait.GROWING,)
    if topic.min_isr_may_rise or topic.min_isr_may_fall:
        traits += (Trait.MIN_ISR_UNSETTLED,)
    return traits


def _alike(partitions: Sequence[PartitionImage], first: int) -> Iterable[list[int]]:
    """The partition numbers from `first` on, grouped by the image that they share."""
    groups: defaultdict[int, list[int]] = defaultdict(list)
    for number, identity in enumerate(map(id, partitions[first:]), first):
        groups[identity] += (number,)
    return groups.values()


@lru_cache(maxsize=1024)
def _only(number: int) -> tuple[int]:
    """A shared tuple. In a large cluster, a broker has just one partition of most of its topics."""
    return (number,)


class TopicIndexWriter:
    """Makes the next version of the index from the changes of single topics.

    Partitions that share one image, as most of a large topic do in a small cluster, are counted together.
    """

    def __init__(self, base: TopicIndex) -> None:
        self._numbers = IndexWriter(base.numbers)
        self._replicas = defaultdict(int, base.replicas)
        self._leaders = defaultdict(int, base.leaders)
        self._preferred = defaultdict(int, base.preferred)
        self._in_sync = defaultdict(int, base.in_sync)
        self._eligible = defaultdict(int, base.eligible)
        self._sizes = defaultdict(int, base.sizes)
        self._added = defaultdict[Label, list[int]](list)
        self._removed = defaultdict[Label, list[int]](list)

    def result(self) -> TopicIndex:
        counts = self._replicas, self._leaders, self._preferred, self._in_sync, self._eligible, self._sizes
        return TopicIndex(self._numbers.result, *counts)

    def change(self, page_number: int, name: str, old: TopicImage | None, new: TopicImage | None) -> None:
        """Note that a topic was created, changed or deleted. `page_number` is that of its name."""
        before = () if old is None else old.partitions
        after = () if new is None else new.partitions
        if old is not None and new is not None:
            replaced: defaultdict[tuple[int, int], list[int]] = defaultdict(list)
            for number in replaced_numbers(old, new):
                replaced[id(before[number]), id(after[number])] += (number,)
            for numbers in replaced.values():
                self._replace(numbers, before[numbers[0]], after[numbers[0]])
        if (kept := len(before)) < len(after):
            for numbers in _alike(after, kept):
                self._count(numbers, after[numbers[0]], len(numbers), self._added)
        elif (kept := len(after)) < len(before):
            for numbers in _alike(before, kept):
                self._count(numbers, before[numbers[0]], -len(numbers), self._removed)
        if self._added or self._removed:
            self._list_numbers(page_number, name)
        had = _topic_traits(old)
        has = _topic_traits(new)
        if had != has:
            for trait in had:
                self._numbers.remove(trait, page_number, name)
            for trait in has:
                self._numbers.set(trait, page_number, name, ())

    def _replace(self, numbers: list[int], old: PartitionImage, new: PartitionImage) -> None:
        step = len(numbers)
        if old.replicas != new.replicas:
            self._count(numbers, old, -step, self._removed)
            self._count(numbers, new, step, self._added)
            return
        self._count_state(old, -step)
        self._count_state(new, step)
        had = _traits(old)
        has = _traits(new)
        if had != has:
            for trait in had:
                self._removed[trait] += numbers
            for trait in has:
                self._added[trait] += numbers

    def _count(
        self, numbers: list[int], partition: PartitionImage, step: int, listed: dict[Label, list[int]]
    ) -> None:
        self._sizes[len(partition.replicas)] += step
        self._preferred[_preferred(partition)] += step
        for broker_id in partition.replicas:
            self._replicas[broker_id] += step
            listed[broker_id] += numbers
        for trait in _traits(partition):
            listed[trait] += numbers
        self._count_state(partition, step)

    def _count_state(self, partition: PartitionImage, step: int) -> None:
        self._leaders[partition.leader] += step
        for broker_id in partition.isr:
            self._in_sync[broker_id] += step
        for broker_id in partition.elr:
            self._eligible[broker_id] += step

    def _list_numbers(self, page_number: int, name: str) -> None:
        for label in {**self._added, **self._removed}:
            numbers = self._added.get(label, [])
            if listed := self._numbers.get(label, page_number, name):
                numbers = [*set(listed).difference(self._removed.get(label, ())), *numbers]
            if numbers:
                kept = _only(*numbers) if len(numbers) == 1 else tuple(sorted(numbers))
                self._numbers.set(label, page_number, name, kept)
            else:
                self._numbers.remove(label, page_number, name)
        self._added.clear()
        self._removed.clear()
