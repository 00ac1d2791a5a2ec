"""Removes expired offsets, offsets of deleted topics, and unused groups.

The work goes in small steps. The shard serves clients in between, so each step reads the group again.

A check for expiry leaves out the *idle* groups: those without members, of which no offset is due. Most groups
of an old cluster are idle. An idle group is checked again when its next offset is due, or when a client has
used the group. So a check costs as much as the groups that are in use or expire.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

from coordinator.decision import ShardDecision
from coordinator.group.classic.group import ClassicGroup, Empty, Stable
from coordinator.group.classic.groups import ClassicGroups
from coordinator.group.config import GroupConfig
from coordinator.group.consumer.groups import ConsumerGroups
from coordinator.group.formats import OffsetKey, encode_group_key
from coordinator.group.offsets import Offsets
from coordinator.group.outcome import Effects
from coordinator.group.parts import first_part, tombstone_size
from logstore.timers import FIRST_EXPIRY_CHECK, Timers

HousekeepingStep = ShardDecision[None] | None
"""A decision, or None for a check that found nothing."""


class Housekeeping:
    """The cleanup of one shard. `room` returns a decision's byte limit."""

    def __init__(
        self,
        config: GroupConfig,
        classic: ClassicGroups,
        consumer: ConsumerGroups,
        offsets: Offsets,
        room: Callable[[], int],
    ) -> None:
        self._config = config
        self._classic = classic
        self._consumer = consumer
        self._offsets = offsets
        self._room = room
        self._last_tombstoned: OffsetKey | None = None
        self._expires_at = 0.0
        self._expiring: list[str] = []
        """The groups left in the current check for expiry."""
        self._used: dict[str, None] = {}
        """The groups that are not known to be idle, in a fixed order. The next check looks at all of them."""
        self._idle: Timers[str] = Timers()
        """The time (ms since the epoch) at which each idle group is checked again."""
        self._deleted: dict[str, int] = {}
        """Names of topics that were deleted since the search below began; see `Offsets.gone`."""
        self._searched: Mapping[str, int] | None = None
        self._searching: list[str] = []
        """Groups left to check against the deleted topics in `_searched` (None: all topics)."""

    def loaded(self, now: float) -> None:
        """Schedule a check of all offsets: topics may have been deleted before this shard was loaded."""
        self._searching = list(self._offsets.groups())
        interval = self._config.retention_check_interval_ms / 1000
        self._used = dict.fromkeys((*self._searching, *self._consumer.groups, *self._classic.groups))
        self._expires_at = now + (min(interval, FIRST_EXPIRY_CHECK) if self._used else interval)

    def note_use(self, group_id: str) -> None:
        """Note that a group may be new, or may have other members or offsets than at its last check."""
        self._used[group_id] = None

    def topics_deleted(self, topics: Iterable[str]) -> None:
        """Schedule the removal of these topics' offsets. Offsets of recreated topics stay."""
        self._deleted.update(dict.fromkeys(topics, self._offsets.latest))

    def next_deadline(self) -> float:
        """When to call `tick` (monotonic seconds)."""
        return 0.0 if self._searching or self._deleted or self._expiring else self._expires_at

    def tick(self, now: float, now_ms: int) -> Iterator[HousekeepingStep]:
        """Take the steps that are due. The caller may stop after any step; the next call continues."""
        while self._searching or self._deleted:
            if not self._searching:
                self._searched = self._deleted
                self._deleted = {}
                self._searching = list(self._offsets.groups())
                self._last_tombstoned = None  # the offset may have been committed again
            else:
                yield self._search(self._searching[-1])
        if now >= self._expires_at:
            self._expires_at = now + self._config.retention_check_interval_ms / 1000
            self._used.update(dict.fromkeys(self._idle.due(now_ms)))
            self._expiring = list(self._used)
            self._last_tombstoned = None
        while self._expiring:
            yield self._expire(self._expiring[-1], now_ms)

    def postpone_expiry(self, now: float) -> None:
        """See `ExpiringShard`."""
        self._expiring = []
        if now >= self._expires_at:
            self._expires_at = now + self._config.retention_check_interval_ms / 1000

    # -- deleted topics ---------------------------------------------------------------------------

    def _search(self, group_id: str) -> HousekeepingStep:
        keys, more = self._first(self._offsets.gone(group_id, self._searched))
        if not more:
            self._searching.pop()
        return self._tombstones(keys)

    def _first(self, keys: Iterable[OffsetKey]) -> tuple[list[OffsetKey], bool]:
        """The keys whose tombstones fit into one decision, and whether more remain."""
        found, more = first_part(keys, lambda key: tombstone_size(key.group_id, key.topic), self._room())
        if found and found[0] == self._last_tombstoned:
            return [], False  # the tombstone was rejected: the topic's size limit has shrunk
        self._last_tombstoned = found[0] if found else None
        return found, more

    def _tombstones(self, keys: Collection[OffsetKey]) -> HousekeepingStep:
        if not keys:
            return None
        out = Effects()
        self._offsets.forget(keys, out)
        return out.decision(None)

    # -- expiry -----------------------------------------------------------------------------------

    def _expire(self, group_id: str, now_ms: int) -> HousekeepingStep:
        """Remove expired offsets, and then the group if it has nothing left."""
        keys, more = self._first(self._expired(group_id, now_ms))
        is_empty = self._is_empty(group_id)
        if keys and (more or is_empty):
            return self._tombstones(keys)  # the group is checked again
        self._expiring.pop()
        has_offsets = self._offsets.has(group_id)
        if is_empty and not has_offsets:
            out = Effects()
            self.delete(group_id, out)
            return out.decision(None)
        if is_empty:
            self._note_idle(group_id, now_ms)
        elif not self._consumer.has(group_id) and group_id not in self._classic.groups:
            self._used.pop(group_id, None)
            self._idle.drop(group_id)
        return self._tombstones(keys)

    def _note_idle(self, group_id: str, now_ms: int) -> None:
        """Leave an empty group out of the checks until its next offset is due.

        An offset that is due but stays, as in an open transaction, brings the group into the next check.
        A topic's retention may shrink meanwhile, so no group rests for longer than the shortest retention.
        """
        del self._used[group_id]
        due_ms = self._offsets.next_expiry_ms(group_id, self._empty_since_ms(group_id))
        self._idle.put(group_id, min(due_ms, now_ms + self._config.offsets_retention_ms))

    def _empty_since_ms(self, group_id: str) -> int | None:
        """The time at which an empty group lost its last member; None if it never had a member."""
        if self._consumer.has(group_id):
            return self._consumer.empty_since_ms(group_id)
        group = self._classic.groups[group_id]
        return group.since_ms if group.protocol_type is not None and group.since_ms >= 0 else None

    def _expired(self, group_id: str, now_ms: int) -> Iterable[OffsetKey]:
        if self._consumer.has(group_id):
            in_use = self._consumer.topics_in_use(group_id)
            return self._offsets.expired(group_id, now_ms, in_use, self._consumer.empty_since_ms(group_id))
        group = self._classic.groups.get(group_id)
        return () if group is None else self._expired_of(group, now_ms)

    def _expired_of(self, group: ClassicGroup, now_ms: int) -> Iterable[OffsetKey]:
        """The expired offsets of a group (`ClassicGroup.offsetExpirationCondition`).

        With members, only offsets of unsubscribed topics expire. In an empty group all offsets expire,
        counted from the last leave or a later commit.
        """
        if isinstance(group.state, Empty):
            since = self._empty_since_ms(group.group_id)
            return self._offsets.expired(group.group_id, now_ms, lambda _: False, since)
        if isinstance(group.state, Stable) and group.uses_consumer_protocol and group.topics is not None:
            return self._offsets.expired(group.group_id, now_ms, group.uses_topic, None)
        return ()

    def _is_empty(self, group_id: str) -> bool:
        """Whether the group exists and has no members."""
        if self._consumer.has(group_id):
            return self._consumer.is_empty(group_id)
        group = self._classic.groups.get(group_id)
        return group is not None and isinstance(group.state, Empty) and not group.pending

    # -- groups -----------------------------------------------------------------------------------

    def delete_part(self, group_id: str) -> ShardDecision[bool]:
        """Delete an empty group with its offsets. The reply is False if the offsets need another call."""
        keys, more = first_part(
            self._offsets.keys_of(group_id),
            lambda key: tombstone_size(key.group_id, key.topic),
            self._room(),
        )
        out = Effects()
        self._offsets.forget(keys, out)
        if not more:
            self.delete(group_id, out)
        return out.decision(not more)

    def delete(self, group_id: str, out: Effects) -> None:
        """Write a group's tombstones."""
        if self._consumer.has(group_id):
            self._consumer.delete(group_id, out)
        else:
            out.write(encode_group_key(group_id), None)
