"""Gives a member's free capacity to the first rank that has records.

A broker serves the partitions of a share session in turn. A member therefore has a session for each rank at
each broker, and holds back the sessions of later ranks while an earlier rank may have records.

An empty rank at kraft-node has a watch, and costs the later ranks no time. Apache Kafka has no watch, so its
earlier ranks are asked again before each fetch of a later rank.
"""

import math
from collections.abc import Mapping
from typing import NamedTuple

from kraft.client.sharing.capacity import Source
from kraft.client.sharing.deliveries import PartitionId
from kraft.client.sharing.session import ShareSession

MOST_RANKS = 32
"""Ranks of one member, each of which takes a connection and a share session at a broker."""
_PATIENCE = 1.0
"""Seconds for which a broker that does not respond holds back the later ranks."""
_LOADING = 0.5
"""Seconds after the first response in which a partition may look empty while its leader loads it."""


class Lane(NamedTuple):
    """The place of one session."""

    rank: int
    broker: int


class _Newcomer(NamedTuple):
    rank: int
    until: float
    is_answered: bool = False


def limited(ranks: Mapping[str, int]) -> dict[str, int]:
    """The topics' ranks, of which all behind the first `MOST_RANKS` are made equal."""
    last = max(sorted(set(ranks.values()))[:MOST_RANKS], default=0)
    return {topic: min(rank, last) for topic, rank in ranks.items()}


class Precedence:
    """The order among the `sessions` of one member."""

    def __init__(self, sessions: Mapping[Lane, ShareSession]) -> None:
        self.next_event = math.inf
        """The time at which `sources` lets a later rank go on without any response."""
        self._sessions = sessions
        self._lanes: dict[PartitionId, Lane] = {}
        """The latest lane of each partition. A partition that rests after a failure keeps its entry."""
        self._newcomers: dict[PartitionId, _Newcomer] = {}
        self._busy_since: dict[Lane, float] = {}
        self._last_rank: int | None = None
        """None while all partitions have the same rank."""

    def routed(self, assigned: set[PartitionId], now: float) -> None:
        """Note the sessions' `wanted` partitions, which belong to the `assigned` partitions."""
        lanes = {place: lane for lane, session in self._sessions.items() for place in session.wanted}
        ranks = {lane.rank for lane in lanes.values()}
        self._last_rank = max(ranks) if len(ranks) > 1 else None
        self._newcomers = {
            place: newcomer for place, newcomer in self._newcomers.items() if place in assigned
        }
        for place, lane in lanes.items():
            if self._lanes.get(place) != lane:
                self._newcomers[place] = _Newcomer(lane.rank, now + _PATIENCE + _LOADING)
        self._lanes = {place: lane for place, lane in self._lanes.items() if place in assigned} | lanes

    @property
    def has_newcomers(self) -> bool:
        """Whether some partition is new to its session, and may still be loading."""
        return bool(self._newcomers)

    def answered(self, place: PartitionId, now: float) -> None:
        """Note the response to a partition's fetch."""
        if (newcomer := self._newcomers.get(place)) is not None and not newcomer.is_answered:
            self._newcomers[place] = _Newcomer(newcomer.rank, now + _LOADING, is_answered=True)

    def is_loading(self, now: float) -> bool:
        """Whether a partition that looks empty may have records."""
        return any(newcomer.until > now for newcomer in self._newcomers.values())

    def delivered(self, source: ShareSession) -> None:
        """Note that a session has acquired records."""
        if self._newcomers:
            for place in source.locks.partitions:
                self._newcomers.pop(place, None)
        self.look_again(besides=source)

    def look_again(self, besides: ShareSession | None = None) -> None:
        """Let the sessions without a watch look for records before the last rank fetches again."""
        if self._last_rank is not None:
            for lane, session in self._sessions.items():
                if lane.rank < self._last_rank and not (
                    session is besides or session.is_own or session.promised
                ):
                    session.expect_records()

    def sources(self, now: float) -> list[Source]:
        """The sessions that can fetch, for `allot`."""
        found = {lane: source for lane, session in self._sessions.items() if (source := session.source(now))}
        self.next_event = math.inf
        if self._newcomers:
            self._newcomers = {
                place: newcomer for place, newcomer in self._newcomers.items() if newcomer.until > now
            }
        if self._last_rank is None:
            self._busy_since.clear()
            return list(found.values())
        self._busy_since = {
            lane: self._busy_since.get(lane, now) for lane, source in found.items() if not source.is_ready
        }
        claims = [(newcomer.rank, newcomer.until) for newcomer in self._newcomers.values()]
        for lane, source in found.items():
            if source.is_promising if source.is_ready else not self._sessions[lane].is_drained:
                claims.append((lane.rank, self._busy_since.get(lane, now) + _PATIENCE))
        first, until = min((claim for claim in claims if claim[1] > now), default=(self._last_rank, now))
        if first < self._last_rank:
            self.next_event = until
        return [
            found_source._replace(is_ranked=True, is_held_back=lane.rank > first)
            for lane, found_source in found.items()
        ]
