"""Places the partitions of a command's topics on the cluster's current brokers, in steps."""

from collections.abc import Generator, Iterable, Sequence
from contextlib import suppress
from itertools import cycle
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Done, advance, run_to_end
from metadata.controller.decision import RandomSource, View
from metadata.controller.topics.placement import BrokerPool, Placement, ReplicaIds
from metadata.image import PartitionImage
from metadata.new_replicas import why_no_new_replicas
from metadata.records import MetadataRecord

_STEP_MICROSECONDS: Final = 5000
"""The approximate time budget of one step. The command's own work may follow in the last step."""
_TOPIC_MICROSECONDS: Final = 20
_BROKER_MICROSECONDS: Final = 4
_MAX_PLACED_AT_ONCE: Final = 100


class Wanted(NamedTuple):
    """New partitions for a topic, which may have `existing` partitions."""

    partitions: int
    factor: int
    existing: Sequence[PartitionImage] = ()


class _Brokers:
    """The registered brokers of a view, sorted by whether they take new replicas."""

    def __init__(self, view: View) -> None:
        self._registered = view.image.brokers
        self._drains = view.image.autopilot.drains
        self._leaving = frozenset(view.leaving)
        self.pool = BrokerPool(view.brokers_for_new_replicas())
        self._excluded = [broker for key, broker in self._registered.items() if key not in self.pool.machines]

    def belongs_to(self, view: View) -> bool:
        """Whether the view has the same brokers."""
        return (
            view.image.brokers is self._registered
            and view.image.autopilot.drains == self._drains
            and frozenset(view.leaving) == self._leaving
        )

    def check(self, view: View, factor: int) -> None:
        """Raise KafkaError(INVALID_REPLICATION_FACTOR) if the brokers cannot satisfy the factor."""
        if self._excluded and factor > len(self.pool.machines):
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"Unable to replicate the partition {factor} time(s): only {len(self.pool.machines)} "
                f"broker(s) can receive new replicas. Broker {self._excluded[0].broker_id} "
                f"{why_no_new_replicas(view.image, self._excluded[0])}.",
            )
        self.pool.check(factor)


class Placer:
    """Reads the brokers' loads once for each command, and their racks and states only after a change."""

    def __init__(self, random: RandomSource) -> None:
        self._random = random
        self._known: _Brokers | None = None

    def find(
        self, view: View, wanted: Iterable[Wanted | None]
    ) -> Generator[Sequence[MetadataRecord], View, tuple[View, list[list[ReplicaIds]]]]:
        """Place topics on the brokers of `view`; return the current view and the placements.

        None gets no placement, and neither does an invalid replication factor; `confirm` raises that error.
        """
        steps = self._place(view, wanted)
        worked = 0
        while not isinstance(cost := advance(steps), Done):
            worked += cost
            if worked > _STEP_MICROSECONDS:
                worked = 0
                view = yield ()
        return view, cost.result

    def _place(
        self, view: View, wanted: Iterable[Wanted | None]
    ) -> Generator[int, None, list[list[ReplicaIds]]]:
        """Yields estimated microseconds of work."""
        placement: Placement | None = None
        found: list[list[ReplicaIds]] = []
        for topic in wanted:
            found.append([])
            if topic is not None:
                if placement is None:
                    placement = self._placement(view)
                    yield _BROKER_MICROSECONDS * len(view.image.brokers)
                existing = (partition.replicas for partition in topic.existing)
                with suppress(KafkaError):
                    found[-1] = yield from placement.place(topic.partitions, topic.factor, existing)
            yield _TOPIC_MICROSECONDS
        return found

    def confirm(self, view: View, placed: list[ReplicaIds], count: int, factor: int) -> list[ReplicaIds]:
        """The result of `find`, in which each partition that has lost all its brokers since is placed anew.

        Without a result, all `count` partitions are placed now. This must fit into the current step, so many
        such partitions repeat the first placements. Raises KafkaError(INVALID_REPLICATION_FACTOR).
        """
        brokers = self._brokers(view)
        placed = placed or [()] * count
        orphans = sum(map(brokers.pool.active.isdisjoint, placed))
        if not orphans:
            return placed
        brokers.check(view, factor)
        anew = cycle(run_to_end(self._placement(view).place(min(orphans, _MAX_PLACED_AT_ONCE), factor)))
        return [next(anew) if brokers.pool.active.isdisjoint(replicas) else replicas for replicas in placed]

    def _brokers(self, view: View) -> _Brokers:
        if self._known is None or not self._known.belongs_to(view):
            self._known = _Brokers(view)
        return self._known

    def _placement(self, view: View) -> Placement:
        return Placement(self._brokers(view).pool, view.image.topics.load_of, self._random)
