"""Tracks the locks of one share session, and the acknowledgements that have yet to be confirmed.

A broker undoes all acknowledgements of a partition if one names a lock that has expired. A refused list is
therefore halved and sent again, until only the deliveries that fail alone count as lost.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kraft.client.sharing.deliveries import Acquired, Delivery, Outcome, PartitionId

GAP, RENEW = 0, 4
"""The acknowledgement types beside those of `Outcome`."""

_RENEW_AT, _RENEW_ALONG = 1 / 3, 1 / 6
"""The share of a lock's time after which the lock is renewed, and after which it joins another renewal."""


class Acknowledgement(NamedTuple):
    """An acknowledgement of the offsets `first` to `last`. Gaps and unreadable offsets have no delivery."""

    first: int
    last: int
    kind: int
    delivery: Delivery | None = None


Acknowledgements = dict[PartitionId, list[Acknowledgement]]
"""The acknowledgements of one request, ascending in each partition."""


class Locks:
    """The deliveries from one broker that are neither confirmed nor lost. Times are seconds."""

    def __init__(self) -> None:
        self.duration = math.inf
        """The time of a lock; infinite while locks are not renewed."""
        self._open: dict[PartitionId, dict[int, Delivery]] = {}
        self._renewed_at: dict[Delivery, float] = {}
        """The unsettled deliveries, oldest lock first."""
        self._fresh: dict[PartitionId, dict[int, Acknowledgement]] = {}
        self._repeats: dict[PartitionId, list[list[Acknowledgement]]] = {}
        self.has_renewals = False

    @property
    def partitions(self) -> list[PartitionId]:
        """The partitions with open deliveries."""
        return [place for place, deliveries in self._open.items() if deliveries]

    @property
    def settled(self) -> list[Delivery]:
        """The deliveries whose outcome the broker has yet to confirm."""
        return [each for known in self._open.values() for each in known.values() if each.outcome is not None]

    @property
    def unsent(self) -> list[PartitionId]:
        """The partitions whose acknowledgements wait for a request."""
        return [*self._repeats, *(place for place in self._fresh if place not in self._repeats)]

    @property
    def next_renewal(self) -> float:
        """The time at which `renew` has work."""
        return next(iter(self._renewed_at.values()), math.inf) + self.duration * _RENEW_AT

    def set_duration(self, duration: float) -> None:
        """Take the broker's lock time. After a rise, the held locks are shorter, and are renewed at once."""
        if duration > self.duration:
            self._renewed_at = dict.fromkeys(self._renewed_at, -math.inf)
        self.duration = duration

    def acquire(self, place: PartitionId, acquired: Acquired, now: float) -> list[Delivery]:
        """Take a response's records. Returns earlier deliveries of the same offsets, which are lost."""
        known = self._open.setdefault(place, {})
        lost = self._lose([known[each.offset] for each in acquired.deliveries if each.offset in known])
        for each in acquired.deliveries:
            known[each.offset], self._renewed_at[each] = each, now
        for ranges, kind in ((acquired.gaps, GAP), (acquired.unreadable, Outcome.RELEASE)):
            for offsets in ranges:
                self._queue(place, Acknowledgement(offsets[0], offsets[-1], kind))
        return lost

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """Queue the acknowledgement of a delivery, unless the delivery is lost."""
        if self._renewed_at.pop(delivery, None) is not None:
            offset = delivery.offset
            self._queue(delivery.partition_id, Acknowledgement(offset, offset, outcome, delivery))

    def renew(self, now: float) -> None:
        """Queue the renewals that are due."""
        if now >= self.next_renewal:
            oldest = now - self.duration * _RENEW_ALONG
            for each in [each for each, since in self._renewed_at.items() if since <= oldest]:
                del self._renewed_at[each]
                self._renewed_at[each], self.has_renewals = now, True
                self._queue(each.partition_id, Acknowledgement(each.offset, each.offset, RENEW, each))

    def _queue(self, place: PartitionId, acknowledgement: Acknowledgement) -> None:
        self._fresh.setdefault(place, {})[acknowledgement.first] = acknowledgement

    def take(self) -> Acknowledgements:
        """Remove the acknowledgements for the next request. Repetitions go first, to keep the order."""
        taken: Acknowledgements = {}
        for place in self.unsent:
            if place in self._repeats:
                listed = self._repeats[place].pop()
                if not self._repeats[place]:
                    del self._repeats[place]
            else:
                listed = [each for _, each in sorted(self._fresh.pop(place).items())]
            if listed := [each for each in listed if each.delivery is None or not each.delivery.is_lost]:
                taken[place] = listed
        self.has_renewals &= bool(self._fresh or self._repeats)
        return taken

    def confirm(self, listed: list[Acknowledgement]) -> None:
        """Record that the broker has applied one partition's acknowledgements."""
        for _, _, kind, delivery in listed:
            if delivery is not None and kind != RENEW and not delivery.is_lost:
                delivery.is_confirmed = True
                del self._open[delivery.partition_id][delivery.offset]

    def repeat(self, place: PartitionId, listed: list[Acknowledgement]) -> None:
        """Queue acknowledgements again."""
        self._repeats.setdefault(place, []).append(listed)
        self.has_renewals |= any(each.kind == RENEW for each in listed)

    def refuse(self, place: PartitionId, listed: list[Acknowledgement]) -> list[Delivery]:
        """Record that some of these acknowledgements name no lock. Returns the delivery that is to blame."""
        if len(listed) == 1:
            return self._lose([each.delivery for each in listed if each.delivery is not None])
        self.repeat(place, listed[: len(listed) // 2])
        self.repeat(place, listed[len(listed) // 2 :])  # first, because newer locks are more likely alive
        return []

    def lose(self, places: Iterable[PartitionId] | None = None) -> list[Delivery]:
        """Give up all locks, or those of some partitions, and return their deliveries."""
        lost: list[Delivery] = []
        for place in list(self._open if places is None else places):
            lost += self._lose(list(self._open.get(place, {}).values()))
            for known in (self._open, self._fresh, self._repeats):
                known.pop(place, None)
        if places is None:
            self._fresh, self._repeats, self.has_renewals = {}, {}, False
        return lost

    def _lose(self, deliveries: list[Delivery]) -> list[Delivery]:
        lost = [each for each in deliveries if not each.is_lost]
        for each in lost:
            each.is_lost = True
            self._renewed_at.pop(each, None)
            del self._open[each.partition_id][each.offset]
        return lost


def merged(listed: list[Acknowledgement]) -> Iterator[tuple[int, int, list[int]]]:
    """First offset, last offset and type of each run of adjacent acknowledgements that have one type."""
    first, last, kind, _ = listed[0]
    for each in listed[1:]:
        if each.first != last + 1 or each.kind != kind:
            yield first, last, [kind]
            first, kind = each.first, each.kind
        last = each.last
    yield first, last, [kind]
