"""The acknowledgements of a share session, and the order in which they are sent.

A broker undoes all acknowledgements of a partition if one names a lock that has expired. A refused list is
therefore halved and sent again, until only the deliveries that fail alone count as lost.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kraft.client.sharing.deliveries import Delivery, PartitionId

GAP = 0
RENEW = 4
"""The acknowledgement types beside those of `Outcome`."""


class Acknowledgement(NamedTuple):
    """An acknowledgement of the offsets `first` to `last`. Gaps and unreadable offsets have no delivery."""

    first: int
    last: int
    kind: int
    delivery: Delivery | None = None


Acknowledgements = dict[PartitionId, list[Acknowledgement]]
"""The acknowledgements of one request, ascending in each partition."""


class UnsentAcknowledgements:
    """The acknowledgements that wait for a request. Times are seconds.

    A request has one list for each partition. The halves of a refused list go first, one in each request.
    The new acknowledgements follow as one list. A paused partition sends nothing.

    Each collection has only the partitions that are in its state, so idle partitions cost no time.
    """

    def __init__(self) -> None:
        self._new: dict[PartitionId, dict[int, Acknowledgement]] = {}
        """The acknowledgements by their first offset. An outcome thus replaces an unsent renewal."""
        self._halves: dict[PartitionId, list[list[Acknowledgement]]] = {}
        """A stack of the halves of refused lists."""
        self._with_renewals: set[PartitionId] = set()
        """The partitions whose acknowledgements may include renewals."""
        self._paused_until: dict[PartitionId, float] = {}

    @property
    def due_partitions(self) -> list[PartitionId]:
        """The partitions that have a list for the next request."""
        waiting = list(self._halves)
        waiting += [place for place in self._new if place not in self._halves]
        if self._paused_until:
            return [place for place in waiting if place not in self._paused_until]
        return waiting

    @property
    def has_renewals(self) -> bool:
        """Whether the next request may have to renew locks."""
        return any(place not in self._paused_until for place in self._with_renewals)

    @property
    def is_pausing(self) -> bool:
        """Whether any partition is paused."""
        return bool(self._paused_until)

    @property
    def pause_ends(self) -> Iterable[float]:
        """The times at which `end_pauses` has work."""
        return self._paused_until.values()

    def has_halves(self, place: PartitionId) -> bool:
        """Whether parts of a refused list have yet to be sent again."""
        return place in self._halves

    def add(self, place: PartitionId, acknowledgement: Acknowledgement) -> None:
        """Queue an acknowledgement. It replaces an unsent one of the same offset."""
        by_offset = self._new.setdefault(place, {})
        by_offset[acknowledgement.first] = acknowledgement
        if acknowledgement.kind == RENEW:
            self._with_renewals.add(place)

    def put_back(self, place: PartitionId, acknowledgement: Acknowledgement) -> None:
        """Queue a sent acknowledgement again, unless its offset has a newer one."""
        if acknowledgement.first not in self._new.get(place, ()):
            self.add(place, acknowledgement)

    def add_halves(self, place: PartitionId, refused: list[Acknowledgement]) -> None:
        """Queue a refused list as two. The later half goes first, as newer locks are more likely alive."""
        middle = len(refused) // 2
        stack = self._halves.setdefault(place, [])
        stack.append(refused[:middle])
        stack.append(refused[middle:])
        if any(acknowledgement.kind == RENEW for acknowledgement in refused):
            self._with_renewals.add(place)

    def pop(self, place: PartitionId) -> list[Acknowledgement]:
        """Remove the next list of one of the `due_partitions`."""
        if place in self._halves:
            stack = self._halves[place]
            acknowledgements = stack.pop()
            if not stack:
                del self._halves[place]
        else:
            by_offset = self._new.pop(place)
            acknowledgements = [by_offset[offset] for offset in sorted(by_offset)]
        if place not in self._new and place not in self._halves:
            self._with_renewals.discard(place)
        return acknowledgements

    def pause(self, place: PartitionId, until: float) -> None:
        """Hold back a partition's acknowledgements."""
        self._paused_until[place] = until

    def end_pauses(self, now: float) -> None:
        """End the pauses that are over."""
        if self._paused_until:
            self._paused_until = {place: end for place, end in self._paused_until.items() if end > now}

    def forget(self, place: PartitionId) -> None:
        """Drop a partition's acknowledgements, and its pause."""
        self._new.pop(place, None)
        self._halves.pop(place, None)
        self._with_renewals.discard(place)
        self._paused_until.pop(place, None)


def merged(acknowledgements: list[Acknowledgement]) -> Iterator[tuple[int, int, list[int]]]:
    """First offset, last offset and type of each run of adjacent acknowledgements that have one type."""
    first, last, kind, _ = acknowledgements[0]
    for acknowledgement in acknowledgements[1:]:
        if acknowledgement.first != last + 1 or acknowledgement.kind != kind:
            yield first, last, [kind]
            first = acknowledgement.first
            kind = acknowledgement.kind
        last = acknowledgement.last
    yield first, last, [kind]
