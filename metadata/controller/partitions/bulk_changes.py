"""Changes thousands of partitions in short steps.

A broker failure affects most partitions, and the controller must keep answering heartbeats meanwhile.
Partitions in the same state share one computed change.
"""

from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final

from kafkawire.steps import Done, Steps, advance, run_to_end
from metadata.controller.decision import TopicRules, View
from metadata.controller.partitions.election import Change, change_partition
from metadata.controller.partitions.former_isr import Brokers
from metadata.image import PartitionImage, TopicImage, TopicPartitions
from metadata.partition_records import NO_TOPIC, SameChange, SharedChanges
from metadata.records import MetadataRecord

EFFORT_PER_STEP: Final = 2500
"""The budget of one step, about 10 ms. A repeated partition state costs 1, a new state NEW_STATE_COST."""
NEW_STATE_COST: Final = 20
TOPIC_COST: Final = 4
"""The cost of replacing a topic's image."""
AT_ONCE: Final = EFFORT_PER_STEP // (1 + NEW_STATE_COST + TOPIC_COST)
"""Up to this many partitions are changed without steps, whatever their states."""

SEARCHED_PER_STEP: Final = 10_000
"""Partitions after which a search pauses, at the end of a topic."""
SEARCHED_TOPIC_COST: Final = 10
"""The cost of looking up a topic, in searched partitions."""

PARTITIONS_PER_TURN: Final = 128
"""Partitions of a topic that change before the next topic's. Every node copies each topic of a step."""

MakeChange = Callable[[PartitionImage, TopicRules], Change]
"""Computes a partition's change, which may depend on its replicas but not on its epochs."""


class BulkChanges:
    """Changes each partition once, and counts the effort.

    `may_lead` selects the brokers that are active after the change.
    """

    def __init__(self, view: View, make: MakeChange, may_lead: Callable[[int], bool]) -> None:
        self._view = view
        self._make = make
        self._brokers = Brokers(view.image.brokers, may_lead, view.image.leader_epoch_floor)
        self._shared = SharedChanges()
        self._known: dict[object, SameChange | None] = {}
        self._seen: dict[tuple[int, int], SameChange | None] = {}
        self._topics: set[str] = set()
        self.effort = 0
        self.changed = 0

    def change(self, topic: TopicImage, number: int) -> None:
        """Change a partition of the image."""
        partition = topic.partitions[number]
        rules = self._view.rules(topic.name)
        self.effort += 1
        if topic.name not in self._topics:
            self._topics.add(topic.name)
            self.effort += TOPIC_COST
        identity = id(partition), id(rules)
        try:
            same = self._seen[identity]
        except KeyError:
            same = self._like_others(partition, rules)
            self._seen[identity] = same
        if same is not None:
            same.add(topic.topic_id, number)
            self.changed += 1

    def _like_others(self, partition: PartitionImage, rules: TopicRules) -> SameChange | None:
        state = (
            partition.replicas,
            partition.isr,
            partition.leader,
            partition.elr,
            partition.last_known_elr,
            partition.former_isr,
            partition.unclean_elr,
            partition.offline,
            partition.leader_recovery_state,
            partition.adding,
            partition.removing,
            partition.leader_epoch < self._brokers.epoch_floor,
            id(rules),
        )
        if state not in self._known:
            self.effort += NEW_STATE_COST
            change = self._make(partition, rules)
            record = change_partition(NO_TOPIC, 0, partition, change, rules, self._brokers)
            self._known[state] = None if record is None else self._shared.of(record)
        return self._known[state]

    @property
    def is_full(self) -> bool:
        """Whether a step is full."""
        return self.effort >= EFFORT_PER_STEP

    def records(self) -> list[MetadataRecord]:
        """The records of all changes."""
        return self._shared.records()


SelectedPartitions = list[tuple[int, str]]
"""Partitions, each by its number and the name of its topic."""

Pick = Callable[[Sequence[PartitionImage]], list[int]]
"""Selects partitions by position. Runs over thousands of partitions, so keep it to one comprehension."""


def on_brokers(view: View, broker_ids: Iterable[int]) -> Iterator[TopicPartitions]:
    """The partitions with a replica on any of these brokers, each partition once."""
    earlier: set[int] = set()
    for broker_id in sorted(broker_ids):
        for topic, numbers in view.image.topics.under(broker_id):
            if earlier:
                yield (
                    topic,
                    [number for number in numbers if earlier.isdisjoint(topic.partitions[number].replicas)],
                )
            else:
                yield topic, numbers
        earlier.add(broker_id)


def find(pick: Pick, among: Iterable[TopicPartitions]) -> SelectedPartitions:
    """The selected partitions, from a part of the image's index (`TopicsImage.under`).

    Every topic's first partitions precede a large topic's last partitions, so that large topics do not delay
    small topics.
    """
    return run_to_end(_search(pick, among))


def find_in_steps(
    view: View, pick: Pick, among: Iterable[TopicPartitions]
) -> Generator[Sequence[MetadataRecord], View, tuple[View, SelectedPartitions]]:
    """Like `find`, in steps. Returns the latest view, and the partitions selected in the first view."""
    steps = _search(pick, among)
    while not isinstance(step := advance(steps), Done):
        view = yield ()
    return view, step.result


def _search(pick: Pick, among: Iterable[TopicPartitions]) -> Steps[SelectedPartitions]:
    turns: defaultdict[int, SelectedPartitions] = defaultdict(list)
    effort = 0
    for topic, numbers in among:
        if effort >= SEARCHED_PER_STEP:
            effort = 0
            yield
        effort += SEARCHED_TOPIC_COST + len(numbers)
        for position in pick(list(map(topic.partitions.__getitem__, numbers))):
            number = numbers[position]
            turns[number // PARTITIONS_PER_TURN].append((number, topic.name))
    return list(chain.from_iterable(turns[turn] for turn in sorted(turns)))


def change_in_steps(
    view: View,
    selected: SelectedPartitions,
    pick: Pick,
    begin: Callable[[View], BulkChanges],
) -> Generator[Sequence[MetadataRecord], View, View]:
    """Change the partitions that still match in their step, and return the resulting view."""
    if not selected:
        return view
    view = yield ()  # the search may have used up a step
    changes = begin(view)
    for number, name in selected:
        topic = view.image.topics.get(name)
        partition = None if topic is None else topic.partition(number)
        if topic is None or partition is None or not pick((partition,)):
            changes.effort += 1
        else:
            changes.change(topic, number)
        if changes.is_full:
            view = yield changes.records()
            changes = begin(view)
    if changes.changed:
        view = yield changes.records()
    return view
