"""Tracks the locks of one share session, and the acknowledgements that have yet to be confirmed.

A broker undoes all acknowledgements of a partition if one names a lock that has expired. A refused list is
therefore halved and sent again, until only the deliveries that fail alone count as lost.

kraft-node lets a member *claim* its locks from a new leader, within a grace. Each acknowledgement is such a
claim. So the locks of a partition whose broker fails or resigns are not lost, but *in doubt*:

1. All their acknowledgements are queued again, with a renewal for each delivery that has no outcome.
2. They move to the session of the new leader, as soon as that leader is known.
3. They are held again after the confirmation. They are lost after a refusal, or after a lock time in doubt.
4. The session *reports* that it has nothing left to claim. The grace ends when all members have reported.

A worker without free capacity sends no fetch, so only a renewal tells that worker of a new leader. Locks are
therefore renewed several times within the grace.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from time import monotonic
from typing import NamedTuple

from kraft.client.sharing.deliveries import Acquired, Delivery, Outcome, PartitionId

GAP = 0
RENEW = 4
"""The acknowledgement types beside those of `Outcome`."""

_RENEWALS_PER_LOCK = 3
_RENEWALS_PER_GRACE = 5
_CLAIM_PAUSE = 0.1
"""Seconds before a partition's claims are repeated, while its leader is unknown or is loading."""


class Acknowledgement(NamedTuple):
    """An acknowledgement of the offsets `first` to `last`. Gaps and unreadable offsets have no delivery."""

    first: int
    last: int
    kind: int
    delivery: Delivery | None = None


Acknowledgements = dict[PartitionId, list[Acknowledgement]]
"""The acknowledgements of one request, ascending in each partition."""


class Locks:
    """The deliveries of one share session that are neither confirmed nor lost. Times are seconds."""

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self.duration = math.inf
        """The time of a lock; infinite while locks are not renewed."""
        self.grace: float | None = None
        """The time for claims. 0 if the broker takes no claims; None until the broker has told."""
        self._clock = clock
        self._open: dict[PartitionId, dict[int, Delivery]] = {}
        self._used: dict[PartitionId, None] = {}
        """The partitions that may have open deliveries. `_open` also keeps each idle partition."""
        self._renewed_at: dict[Delivery, float] = {}
        """The unsettled deliveries, oldest lock first."""
        self._fresh: dict[PartitionId, dict[int, Acknowledgement]] = {}
        self._repeats: dict[PartitionId, list[list[Acknowledgement]]] = {}
        self._renewing: set[PartitionId] = set()
        """The partitions whose unsent acknowledgements may include renewals."""
        self._pauses: dict[PartitionId, float] = {}
        """The times before which a partition's acknowledgements are not sent."""
        self._doubts: dict[PartitionId, float] = {}
        """The times at which a partition's locks in doubt are given up."""

    @property
    def partitions(self) -> list[PartitionId]:
        """The partitions with open deliveries."""
        self._used = {place: None for place in self._used if self._open.get(place)}
        return list(self._used)

    @property
    def topics(self) -> set[str]:
        """The topics with open deliveries."""
        return {
            next(iter(by_offset.values())).partition.topic for by_offset in self._open.values() if by_offset
        }

    @property
    def settled(self) -> list[Delivery]:
        """The deliveries whose outcome the broker has yet to confirm."""
        return [
            delivery
            for known in self._open.values()
            for delivery in known.values()
            if delivery.outcome is not None
        ]

    @property
    def unsent(self) -> list[PartitionId]:
        """The partitions whose acknowledgements are due for a request."""
        waiting = [*self._repeats, *(place for place in self._fresh if place not in self._repeats)]
        return [place for place in waiting if place not in self._pauses] if self._pauses else waiting

    @property
    def has_renewals(self) -> bool:
        """Whether the next request may have to renew locks."""
        return any(place not in self._pauses for place in self._renewing)

    @property
    def is_pausing(self) -> bool:
        """Whether acknowledgements wait for the end of a pause."""
        return bool(self._pauses)

    def is_decided(self, place: PartitionId) -> bool:
        """Whether the partition's leader has confirmed or refused each claim."""
        return place not in self._doubts and place not in self._repeats

    def claims_in(self, place: PartitionId) -> int:
        """The number of a partition's locks that a new leader must take over."""
        return len(self._open.get(place, ())) if self.can_claim else 0

    @property
    def can_claim(self) -> bool:
        """Whether the locks can outlive their share session."""
        return self.grace != 0 and self.duration < math.inf

    @property
    def _interval(self) -> float:
        """The age at which a lock is renewed. From half that age on, a lock joins another renewal."""
        interval = self.duration / _RENEWALS_PER_LOCK
        return min(interval, self.grace / _RENEWALS_PER_GRACE) if self.grace and self.can_claim else interval

    @property
    def next_renewal(self) -> float:
        """The time at which the oldest lock is renewed."""
        return next(iter(self._renewed_at.values()), math.inf) + self._interval

    @property
    def next_events(self) -> tuple[float, ...]:
        """The times at which `renew` or `give_up` has work."""
        return (self.next_renewal, *self._pauses.values(), *self._doubts.values())

    def set_duration(self, duration: float) -> None:
        """Take the broker's lock time. After a rise, the held locks are shorter, and are renewed at once."""
        if duration > self.duration:
            self._renewed_at = dict.fromkeys(self._renewed_at, -math.inf)
        self.duration = duration

    def set_grace(self, grace: float) -> list[Delivery]:
        """Take the broker's grace. Returns the deliveries that are lost, because it takes no claims."""
        was_unknown = self.grace is None
        self.grace = grace
        return self.lose() if was_unknown and not grace else []

    def _held_until(self, asked_at: float, locked_at: float) -> float:
        """The end of a lock, or of the grace of a leader that has taken over since the request."""
        grace = self.grace if self.grace and self.can_claim else math.inf
        return min(asked_at + grace, locked_at + self.duration)

    def acquire(
        self, place: PartitionId, acquired: Acquired, now: float, waited: float = 0.0, epoch: int = -1
    ) -> list[Delivery]:
        """Take the records of a fetch that has `waited` in a leader epoch. Returns their lost deliveries."""
        known = self._open.setdefault(place, {})
        self._used[place] = None
        lost = self._lose(
            [known[delivery.offset] for delivery in acquired.deliveries if delivery.offset in known]
        )
        held_until = self._held_until(now - waited, now)
        can_claim = bool(self.grace)
        for delivery in acquired.deliveries:
            delivery.held_until = held_until
            delivery.clock = self._clock
            delivery.can_claim = can_claim
            delivery.lock_epoch = epoch
            delivery.late_from = held_until
            known[delivery.offset] = delivery
            self._renewed_at[delivery] = now
        if held_until < now + 2 * self._interval:
            for delivery in acquired.deliveries:
                self._queue_for(delivery)
        for ranges, kind in ((acquired.gaps, GAP), (acquired.unreadable, Outcome.RELEASE)):
            for offsets in ranges:
                self._queue(place, Acknowledgement(offsets[0], offsets[-1], kind))
        return lost

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """Queue the acknowledgement of a delivery, unless the delivery is lost."""
        if self._renewed_at.pop(delivery, None) is not None:
            delivery.outcome = outcome
            self._queue_for(delivery)

    def renew(self, now: float) -> None:
        """Queue the renewals that are due, and end the pauses that are over."""
        if self._pauses:
            self._pauses = {place: end for place, end in self._pauses.items() if end > now}
        if now >= self.next_renewal:
            oldest = now - self._interval / 2
            for delivery in [delivery for delivery, since in self._renewed_at.items() if since <= oldest]:
                del self._renewed_at[delivery]
                self._renewed_at[delivery] = now
                self._queue_for(delivery)

    def _queue_for(self, delivery: Delivery) -> None:
        """Queue the delivery's outcome, or else its renewal."""
        offset = delivery.offset
        kind = delivery.outcome or RENEW
        self._queue(delivery.partition_id, Acknowledgement(offset, offset, kind, delivery))

    def _queue(self, place: PartitionId, acknowledgement: Acknowledgement) -> None:
        self._fresh.setdefault(place, {})[acknowledgement.first] = acknowledgement
        if acknowledgement.kind == RENEW:
            self._renewing.add(place)

    def _has(self, delivery: Delivery) -> bool:
        """Whether the delivery is still open, and has not moved."""
        known = self._open.get(delivery.partition_id)
        return known is not None and known.get(delivery.offset) is delivery

    def _deliveries_in(self, listed: list[Acknowledgement]) -> list[Delivery]:
        return [delivery for _, _, _, delivery in listed if delivery is not None and self._has(delivery)]

    # -- requests and responses -------------------------------------------------------------------

    def take(self) -> Acknowledgements:
        """Remove the acknowledgements for the next request. Repetitions go first, to keep the order."""
        taken: Acknowledgements = {}
        for place in self.unsent:
            if place in self._repeats:
                listed = self._repeats[place].pop()
                if not self._repeats[place]:
                    del self._repeats[place]
            else:
                listed = [delivery for _, delivery in sorted(self._fresh.pop(place).items())]
            if listed := [
                acknowledgement
                for acknowledgement in listed
                if acknowledgement.delivery is None or self._has(acknowledgement.delivery)
            ]:
                taken[place] = listed
            if place not in self._fresh and place not in self._repeats:
                self._renewing.discard(place)
        return taken

    def confirm(self, listed: list[Acknowledgement], sent_at: float = 0.0, epoch: int = -1) -> bool:
        """Record one partition's applied acknowledgements. Returns whether a doubt has ended."""
        held_until = self._held_until(sent_at, sent_at)
        now = self._clock()
        ends_doubt = False
        for _, _, kind, delivery in listed:
            if delivery is None or not self._has(delivery):
                continue
            if kind == RENEW:
                ends_doubt |= delivery.held_until <= now
                delivery.held_until = held_until
                delivery.late_from = held_until
                delivery.lock_epoch = max(delivery.lock_epoch, epoch)
            else:
                delivery.is_confirmed = True
                del self._open[delivery.partition_id][delivery.offset]
        return ends_doubt

    def reached(self, place: PartitionId) -> None:
        """Record that the partition's leader decides on its locks again."""
        self._doubts.pop(place, None)

    def repeat(self, place: PartitionId, listed: list[Acknowledgement]) -> None:
        """Queue acknowledgements again. Newer acknowledgements join them, so that no renewal starves."""
        if place in self._open:
            for acknowledgement in listed:
                is_open = acknowledgement.delivery is None or self._has(acknowledgement.delivery)
                if is_open and acknowledgement.first not in self._fresh.get(place, ()):
                    self._queue(place, acknowledgement)

    def refuse(self, place: PartitionId, listed: list[Acknowledgement]) -> list[Delivery]:
        """Record that some of these acknowledgements name no lock. Returns the delivery that is to blame."""
        if len(listed) == 1 or place not in self._open:
            return self._lose(self._deliveries_in(listed))
        for delivery in self._deliveries_in(listed):
            delivery.held_until = -math.inf
        middle = len(listed) // 2  # the later half goes first, because newer locks are more likely alive
        self._repeats.setdefault(place, []).extend((listed[:middle], listed[middle:]))
        if any(acknowledgement.kind == RENEW for acknowledgement in listed):
            self._renewing.add(place)
        return []

    # -- doubts and losses ------------------------------------------------------------------------

    def doubt(self, places: Iterable[PartitionId], now: float) -> list[Delivery]:
        """Record that the broker no longer vouches for these partitions. Returns the lost deliveries."""
        if not self.can_claim:
            return self.lose(places)
        for place in places:
            end = self._doubts.get(place, now + self.duration)
            if deliveries := self._remove(place):
                self._put_in_doubt(place, deliveries, end)
                self._pauses[place] = now + _CLAIM_PAUSE
        return []

    def disconnect(self, now: float) -> list[Delivery]:
        """Record the end of the share session. Returns the lost deliveries."""
        lost = self.doubt(list(self._open), now)
        self.grace = None
        return lost

    def move(self, place: PartitionId, to: Locks, now: float) -> tuple[list[Delivery], list[Delivery]]:
        """Pass a partition's deliveries to the session of its new leader. Returns the moved and the lost."""
        if not self.can_claim or to.grace == 0:
            return [], self.lose([place])
        known = to._open.get(place, {})
        lost = self._lose([delivery for delivery in self._open[place].values() if delivery.offset in known])
        end = self._doubts.get(place, now + self.duration)
        moved = self._remove(place)
        to.duration = min(to.duration, self.duration)
        if moved:
            to._put_in_doubt(place, moved, end)
        return moved, lost

    def _put_in_doubt(self, place: PartitionId, deliveries: list[Delivery], end: float) -> None:
        known = self._open.setdefault(place, {})
        now = self._clock()
        for delivery in deliveries:
            known[delivery.offset] = delivery
            delivery.held_until = -math.inf
            if delivery.outcome is None:
                self._renewed_at[delivery] = now
            self._queue_for(delivery)
        self._doubts[place] = end
        self._used[place] = None

    def give_up(self, now: float) -> list[Delivery]:
        """Lose the locks that have been in doubt for a lock time, and return their deliveries."""
        lost: list[Delivery] = []
        for place in [place for place, end in self._doubts.items() if end <= now]:
            del self._doubts[place]
            lost += self._lose(
                [delivery for delivery in self._open[place].values() if delivery.held_until <= now]
            )
        return lost

    def lose(self, places: Iterable[PartitionId] | None = None) -> list[Delivery]:
        """Give up all locks, or those of some partitions, and return their deliveries."""
        given_up = list(self._open if places is None else places)
        lost = [delivery for place in given_up for delivery in self._remove(place)]
        for delivery in lost:
            delivery.is_lost = True
        return lost

    def _remove(self, place: PartitionId) -> list[Delivery]:
        """Forget a partition, and return its deliveries."""
        deliveries = list(self._open.pop(place, {}).values())
        for delivery in deliveries:
            self._renewed_at.pop(delivery, None)
        for known in (self._fresh, self._repeats, self._pauses, self._doubts):
            known.pop(place, None)
        self._renewing.discard(place)
        return deliveries

    def _lose(self, deliveries: list[Delivery]) -> list[Delivery]:
        for delivery in deliveries:
            delivery.is_lost = True
            self._renewed_at.pop(delivery, None)
            del self._open[delivery.partition_id][delivery.offset]
        return deliveries


def merged(listed: list[Acknowledgement]) -> Iterator[tuple[int, int, list[int]]]:
    """First offset, last offset and type of each run of adjacent acknowledgements that have one type."""
    first, last, kind, _ = listed[0]
    for acknowledgement in listed[1:]:
        if acknowledgement.first != last + 1 or acknowledgement.kind != kind:
            yield first, last, [kind]
            first = acknowledgement.first
            kind = acknowledgement.kind
        last = acknowledgement.last
    yield first, last, [kind]
