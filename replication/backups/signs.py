"""Decides from the *signs of life* in a prefix whether this machine may delete objects there.

A clone of a cluster's machines has the original's identity, so nothing on a disk tells a clone from a
restart. Only the bucket can show that another copy lives. So each backup coordinator regularly puts an empty
object, even while its cluster is idle:

    alive/BROKER-PATIENCE-TOKEN

A coordinator recognizes its own signs by their tokens. Any other sign is from an earlier coordinator, or from
another copy of the cluster. The two look alike, except that a living copy adds new signs. So deletion waits
until no foreign sign has appeared for `PATIENCE` milliseconds. No wall clock takes part.

For example, a coordinator that signs every 10 minutes asks for 30 minutes. After a restart, its successor
finds that sign, sees no further one for 30 minutes, and then deletes again. A clone finds the same sign, but
sees a new one every 10 minutes, and never deletes.
"""

import re
from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

SIGNS: Final = "alive"
SIGNS_PER_RETENTION: Final = 8
SHORTEST_PERIOD_MS: Final = 1000
LONGEST_PERIOD_MS: Final = 600_000
PERIODS_OF_PATIENCE: Final = 3
LATE_PUT_MS: Final = 10_000
"""The time for which a store may still carry out a put, after the writer has died or given up."""
SIGHTINGS_OF_A_COPY: Final = 3
"""Listings with new foreign signs that prove a living copy. Two may only show a predecessor's last signs."""

REMEMBERED_SIGNS: Final = 1000

_SIGN: Final = re.compile(rf"{SIGNS}/([0-9]{{1,10}})-([0-9]{{1,19}})-([0-9a-z]+)")


class Sign(NamedTuple):
    """A sign of life. Its writer counts as gone after `patience_ms` without a further sign."""

    broker_id: int
    patience_ms: int
    token: str

    def __str__(self) -> str:
        return f"{SIGNS}/{self.broker_id}-{self.patience_ms}-{self.token}"

    @classmethod
    def parse(cls, name: str) -> Sign | None:
        """None for the name of any other object."""
        found = _SIGN.fullmatch(name)
        return None if found is None else cls(int(found[1]), int(found[2]), found[3])


def sign_period_ms(interval_ms: int, retention_ms: int) -> int:
    """The time between two signs. A short retention needs a short wait after a restart."""
    return min(LONGEST_PERIOD_MS, max(retention_ms // SIGNS_PER_RETENTION, interval_ms, SHORTEST_PERIOD_MS))


def usual_patience_ms(period_ms: int) -> int:
    """The time for which deletion waits after a change of the coordinator, unless a clone was seen."""
    return max(PERIODS_OF_PATIENCE * period_ms, LATE_PUT_MS)


class OwnSigns:
    """Names the signs of one process, and recognizes them however long the store keeps them.

    A token has the process's `writer` prefix, a counter, and a unique rest. A clone of a running machine has
    the same prefix and counter, so the latest signs are compared in full.
    """

    def __init__(self, broker_id: int, writer: str) -> None:
        self._broker_id = broker_id
        self._writer = writer
        self._count = 0
        self._latest: deque[str] = deque(maxlen=REMEMBERED_SIGNS)

    def next(self, patience_ms: int, unique: str) -> Sign:
        """A new sign. Its token sorts after the earlier tokens."""
        self._count += 1
        self._latest.append(f"{self._writer}{self._count:010x}{unique}")
        return Sign(self._broker_id, patience_ms, self._latest[-1])

    def among(self, signs: Iterable[Sign]) -> list[Sign]:
        """This process's signs, the oldest first."""
        latest = set(self._latest)
        oldest = min(latest, default="")
        own = (sign for sign in signs if sign.token in latest or self._writer < sign.token < oldest)
        return sorted(own, key=lambda sign: sign.token)


class ForeignSigns:
    """Watches the signs that one coordinator has not written. Times are monotonic seconds."""

    def __init__(self, broker_id: int) -> None:
        self.present: frozenset[Sign] = frozenset()
        self.suggest_clone = False
        """Whether a sign with this broker's id came after the first listing, and its writer may live."""
        self._has_listed = False
        self._broker_id = broker_id
        self._quiet_since: float | None = None
        self._sightings = 0
        self._sightings_of_own_id = 0

    def listed(self, signs: Iterable[Sign], now: float) -> None:
        """Take the foreign signs of a listing."""
        present = frozenset(signs)
        new = present - self.present
        self.present = present
        if new or self._quiet_since is None:
            self._quiet_since = now
        self._sightings += bool(new)
        has_own_id = any(sign.broker_id == self._broker_id for sign in new)
        self._sightings_of_own_id += has_own_id
        self.suggest_clone |= has_own_id and self._has_listed
        self._has_listed = True
        if self.are_silent(now):
            self._sightings = 0
            self._sightings_of_own_id = 0
            self.suggest_clone = False

    def store_failed(self) -> None:
        """Start the wait again. A store that fails here may have refused the other copy's signs too."""
        self._quiet_since = None

    def are_silent(self, now: float) -> bool:
        """Whether each other writer counts as gone, by the last listing."""
        if self._quiet_since is None:
            return False
        patience_ms = max((sign.patience_ms for sign in self.present), default=0)
        return (now - self._quiet_since) * 1000 >= patience_ms

    @property
    def show_living_writer(self) -> bool:
        """Whether a clone writes signs, or a former coordinator that is isolated from this cluster."""
        return self._sightings >= SIGHTINGS_OF_A_COPY

    @property
    def show_clone(self) -> bool:
        """Whether a living writer has this broker's id, which no former coordinator can have."""
        return self._sightings_of_own_id >= SIGHTINGS_OF_A_COPY

    def own_patience_ms(self, period_ms: int, retention_ms: int) -> int:
        """The patience that this coordinator's next sign asks for.

        Another writer with this broker's id is certainly a copy. That copy must then outwait a long outage of
        this cluster, also after a restart of its own. So the demand travels in the sign.
        """
        return max(usual_patience_ms(period_ms), retention_ms if self.show_clone else 0)
