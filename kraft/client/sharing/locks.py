"""Tracks the locks of one share session.

A delivery is *open* from its fetch until the broker confirms its outcome, or until its lock is *lost*. The
lock of an open delivery is renewed until the application *settles* the delivery, by choosing an outcome.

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
from collections.abc import Callable, Iterable
from time import monotonic

from kraft.client.sharing.acknowledgements import (
    GAP,
    RENEW,
    Acknowledgement,
    Acknowledgements,
    UnsentAcknowledgements,
)
from kraft.client.sharing.deliveries import Acquired, Delivery, Outcome, PartitionId

_RENEWALS_PER_LOCK = 3
_RENEWALS_PER_GRACE = 5
_CLAIM_PAUSE = 0.1
"""Seconds before a partition's claims are repeated, while its leader is unknown or is loading."""


class Locks:
    """The open deliveries of one share session. Times are seconds."""

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self.duration = math.inf
        """The time of a lock; infinite while locks are not renewed."""
        self.grace: float | None = None
        """The time for claims. 0 if the broker takes no claims; None until the broker has told."""
        self._clock = clock
        self._open: dict[PartitionId, dict[int, Delivery]] = {}
        """The open deliveries by their offset. A partition stays here while it is idle."""
        self._recent_partitions: dict[PartitionId, None] = {}
        """An ordered set of the partitions that may have open deliveries. It spares a scan of idle ones."""
        self._renewed_at: dict[Delivery, float] = {}
        """The unsettled deliveries, oldest lock first."""
        self._in_doubt_until: dict[PartitionId, float] = {}
        """The times at which a partition's locks in doubt are given up."""
        self._unsent = UnsentAcknowledgements()

    @property
    def partitions(self) -> list[PartitionId]:
        """The partitions with open deliveries."""
        in_use = [place for place in self._recent_partitions if self._open.get(place)]
        self._recent_partitions = dict.fromkeys(in_use)
        return in_use

    @property
    def topics(self) -> set[str]:
        """The topics with open deliveries."""
        topics = set()
        for by_offset in self._open.values():
            if by_offset:
                any_delivery = next(iter(by_offset.values()))
                topics.add(any_delivery.partition.topic)
        return topics

    @property
    def settled(self) -> list[Delivery]:
        """The deliveries whose outcome the broker has yet to confirm."""
        return [
            delivery
            for by_offset in self._open.values()
            for delivery in by_offset.values()
            if delivery.outcome is not None
        ]

    @property
    def unsent(self) -> list[PartitionId]:
        """The partitions whose acknowledgements are due for a request."""
        return self._unsent.due_partitions

    @property
    def has_renewals(self) -> bool:
        """Whether the next request may have to renew locks."""
        return self._unsent.has_renewals

    @property
    def is_pausing(self) -> bool:
        """Whether acknowledgements wait for the end of a pause."""
        return self._unsent.is_pausing

    def is_decided(self, place: PartitionId) -> bool:
        """Whether the partition's leader has confirmed or refused each claim."""
        return place not in self._in_doubt_until and not self._unsent.has_halves(place)

    def claims_in(self, place: PartitionId) -> int:
        """The number of a partition's locks that a new leader must take over."""
        return len(self._open.get(place, ())) if self.can_claim else 0

    @property
    def can_claim(self) -> bool:
        """Whether the locks can outlive their share session."""
        return self.grace != 0 and self.duration < math.inf

    # -- times ------------------------------------------------------------------------------------

    @property
    def _renewal_interval(self) -> float:
        """The age at which a lock is renewed. From half that age on, a lock joins another renewal."""
        interval = self.duration / _RENEWALS_PER_LOCK
        if self.grace and self.can_claim:
            return min(interval, self.grace / _RENEWALS_PER_GRACE)
        return interval

    @property
    def next_renewal(self) -> float:
        """The time at which the oldest lock is renewed."""
        oldest = next(iter(self._renewed_at.values()), math.inf)
        return oldest + self._renewal_interval

    @property
    def next_events(self) -> tuple[float, ...]:
        """The times at which `renew` or `give_up` has work."""
        return (self.next_renewal, *self._unsent.pause_ends, *self._in_doubt_until.values())

    def set_duration(self, duration: float) -> None:
        """Take the broker's lock time. After a rise, the held locks are shorter, and are renewed at once."""
        if duration > self.duration:
            self._renewed_at = dict.fromkeys(self._renewed_at, -math.inf)
        self.duration = duration

    def set_grace(self, grace: float) -> list[Delivery]:
        """Take the broker's grace. Returns the deliveries that are lost, because it takes no claims."""
        was_unknown = self.grace is None
        self.grace = grace
        if was_unknown and not grace:
            return self.lose()
        return []

    def _held_until(self, asked_at: float, locked_at: float) -> float:
        """The end of a lock, or of the grace of a leader that has taken over since the request."""
        lock_end = locked_at + self.duration
        if self.grace and self.can_claim:
            return min(asked_at + self.grace, lock_end)
        return lock_end

    # -- deliveries -------------------------------------------------------------------------------

    def acquire(
        self, place: PartitionId, acquired: Acquired, now: float, waited: float = 0.0, epoch: int = -1
    ) -> list[Delivery]:
        """Take the records of a fetch that has `waited` in a leader epoch. Returns their lost deliveries."""
        by_offset = self._open.setdefault(place, {})
        self._recent_partitions[place] = None

        # The broker delivers an offset again only if the earlier delivery has lost its lock.
        lost = [
            by_offset[delivery.offset] for delivery in acquired.deliveries if delivery.offset in by_offset
        ]
        self._mark_lost(lost)

        held_until = self._held_until(asked_at=now - waited, locked_at=now)
        can_claim = bool(self.grace)
        for delivery in acquired.deliveries:
            delivery.held_until = held_until
            delivery.clock = self._clock
            delivery.can_claim = can_claim
            delivery.lock_epoch = epoch
            delivery.late_from = held_until
            by_offset[delivery.offset] = delivery
            self._renewed_at[delivery] = now

        # A long fetch has used up much of the grace, so the regular renewal could come too late.
        if held_until < now + 2 * self._renewal_interval:
            for delivery in acquired.deliveries:
                self._acknowledge(delivery)

        for offsets in acquired.gaps:
            self._unsent.add(place, Acknowledgement(offsets[0], offsets[-1], GAP))
        for offsets in acquired.unreadable:
            self._unsent.add(place, Acknowledgement(offsets[0], offsets[-1], Outcome.RELEASE))
        return lost

    def settle(self, delivery: Delivery, outcome: Outcome) -> None:
        """Queue the acknowledgement of a delivery, unless the delivery is lost."""
        if delivery in self._renewed_at:
            del self._renewed_at[delivery]
            delivery.outcome = outcome
            self._acknowledge(delivery)

    def renew(self, now: float) -> None:
        """Queue the renewals that are due, and end the pauses that are over."""
        self._unsent.end_pauses(now)
        if now < self.next_renewal:
            return
        limit = now - self._renewal_interval / 2
        due = [delivery for delivery, renewed_at in self._renewed_at.items() if renewed_at <= limit]
        for delivery in due:
            del self._renewed_at[delivery]  # so that the delivery moves to the end
            self._renewed_at[delivery] = now
            self._acknowledge(delivery)

    def _acknowledge(self, delivery: Delivery) -> None:
        """Queue the delivery's outcome, or else its renewal."""
        offset = delivery.offset
        kind = delivery.outcome or RENEW
        self._unsent.add(delivery.partition_id, Acknowledgement(offset, offset, kind, delivery))

    def _is_open(self, delivery: Delivery) -> bool:
        """Whether the delivery is still open, and has not moved to another session."""
        by_offset = self._open.get(delivery.partition_id)
        return by_offset is not None and by_offset.get(delivery.offset) is delivery

    def _still_needed(self, acknowledgements: list[Acknowledgement]) -> list[Acknowledgement]:
        """The acknowledgements, without those of deliveries that are no longer open."""
        return [
            acknowledgement
            for acknowledgement in acknowledgements
            if acknowledgement.delivery is None or self._is_open(acknowledgement.delivery)
        ]

    # -- requests and responses -------------------------------------------------------------------

    def take(self) -> Acknowledgements:
        """Remove the acknowledgements for the next request."""
        taken: Acknowledgements = {}
        for place in self._unsent.due_partitions:
            needed = self._still_needed(self._unsent.pop(place))
            if needed:
                taken[place] = needed
        return taken

    def confirm(self, sent: list[Acknowledgement], sent_at: float = 0.0, epoch: int = -1) -> bool:
        """Record one partition's applied acknowledgements. Returns whether a doubt has ended."""
        held_until = self._held_until(asked_at=sent_at, locked_at=sent_at)
        now = self._clock()
        ends_doubt = False
        for acknowledgement in sent:
            delivery = acknowledgement.delivery
            if delivery is None or not self._is_open(delivery):
                continue
            if acknowledgement.kind == RENEW:
                if delivery.held_until <= now:
                    ends_doubt = True
                delivery.held_until = held_until
                delivery.late_from = held_until
                delivery.lock_epoch = max(delivery.lock_epoch, epoch)
            else:
                delivery.is_confirmed = True
                del self._open[delivery.partition_id][delivery.offset]
        return ends_doubt

    def reached(self, place: PartitionId) -> None:
        """Record that the partition's leader decides on its locks again."""
        self._in_doubt_until.pop(place, None)

    def repeat(self, place: PartitionId, sent: list[Acknowledgement]) -> None:
        """Queue acknowledgements again. Newer acknowledgements join them, so that no renewal starves."""
        if place in self._open:
            for acknowledgement in self._still_needed(sent):
                self._unsent.put_back(place, acknowledgement)

    def refuse(self, place: PartitionId, sent: list[Acknowledgement]) -> list[Delivery]:
        """Record that some of these acknowledgements name no lock. Returns the delivery that is to blame."""
        suspects = [
            acknowledgement.delivery
            for acknowledgement in sent
            if acknowledgement.delivery is not None and self._is_open(acknowledgement.delivery)
        ]
        if len(sent) == 1 or place not in self._open:
            self._mark_lost(suspects)
            return suspects
        for delivery in suspects:
            delivery.held_until = -math.inf
        self._unsent.add_halves(place, sent)
        return []

    # -- doubts and losses ------------------------------------------------------------------------

    def doubt(self, places: Iterable[PartitionId], now: float) -> list[Delivery]:
        """Record that the broker no longer vouches for these partitions. Returns the lost deliveries."""
        if not self.can_claim:
            return self.lose(places)
        for place in places:
            until = self._end_of_doubt(place, now)
            deliveries = self._remove_partition(place)
            if deliveries:
                self._put_in_doubt(place, deliveries, until)
                self._unsent.pause(place, until=now + _CLAIM_PAUSE)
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
        delivered_again = to._open.get(place, {})
        lost = [delivery for delivery in self._open[place].values() if delivery.offset in delivered_again]
        self._mark_lost(lost)
        until = self._end_of_doubt(place, now)
        moved = self._remove_partition(place)
        to.duration = min(to.duration, self.duration)
        if moved:
            to._put_in_doubt(place, moved, until)
        return moved, lost

    def _end_of_doubt(self, place: PartitionId, now: float) -> float:
        """A doubt lasts for one lock time. Further failures and moves do not extend it."""
        return self._in_doubt_until.get(place, now + self.duration)

    def _put_in_doubt(self, place: PartitionId, deliveries: list[Delivery], until: float) -> None:
        """Take deliveries whose locks have yet to be claimed, and queue the claims."""
        by_offset = self._open.setdefault(place, {})
        now = self._clock()
        for delivery in deliveries:
            by_offset[delivery.offset] = delivery
            delivery.held_until = -math.inf
            if delivery.outcome is None:
                self._renewed_at[delivery] = now
            self._acknowledge(delivery)
        self._in_doubt_until[place] = until
        self._recent_partitions[place] = None

    def give_up(self, now: float) -> list[Delivery]:
        """Lose the locks that have been in doubt for a lock time, and return their deliveries."""
        overdue = [place for place, until in self._in_doubt_until.items() if until <= now]
        lost: list[Delivery] = []
        for place in overdue:
            del self._in_doubt_until[place]
            lost += [delivery for delivery in self._open[place].values() if delivery.held_until <= now]
        self._mark_lost(lost)
        return lost

    def lose(self, places: Iterable[PartitionId] | None = None) -> list[Delivery]:
        """Give up all locks, or those of some partitions, and return their deliveries."""
        lost: list[Delivery] = []
        for place in list(self._open if places is None else places):
            lost += self._remove_partition(place)
        for delivery in lost:
            delivery.is_lost = True
        return lost

    def _remove_partition(self, place: PartitionId) -> list[Delivery]:
        """Forget a partition, and return its deliveries."""
        deliveries = list(self._open.pop(place, {}).values())
        for delivery in deliveries:
            self._renewed_at.pop(delivery, None)
        self._in_doubt_until.pop(place, None)
        self._unsent.forget(place)
        return deliveries

    def _mark_lost(self, deliveries: list[Delivery]) -> None:
        """Close open deliveries whose locks are gone."""
        for delivery in deliveries:
            delivery.is_lost = True
            self._renewed_at.pop(delivery, None)
            del self._open[delivery.partition_id][delivery.offset]
