"""Logs and counts throttling. The lines and the labels are bounded, whatever clients send."""

import math
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from kafkawire.private.clients import Hindrance
from kraft.process.events import Events
from kraft.server.security.hindered_clients import HinderedClients
from metadata.image import QuotaEntity
from metadata.quotas.buckets import milliseconds
from metadata.quotas.rules import Limit, QuotaKind, StoredQuotas, entity_text

PERIOD: Final = 300.0
"""Seconds in which a bucket gets one line."""
LINES_OF_A_QUOTA: Final = 5
"""Limit of the buckets of one stored quota that get a line in a period. A default has many buckets."""
LINES_OF_ALL_QUOTAS: Final = 100
MAX_COUNTED_QUOTAS: Final = 200
"""Stored quotas with counts of their own. The others are counted under the empty entity."""
MAX_NAMED_QUOTAS: Final = 20

_EVENTS = Events("quotas")


class Throttled(msgspec.Struct, gc=False):
    """The waits that one stored quota has caused."""

    times: int = 0
    seconds: float = 0.0


class ThrottledClient(NamedTuple):
    """A client that waits. Only the address is known of a connection that waits to be accepted."""

    peer: str
    host: str
    principal: str = ""
    client_id: str | None = None


class ThrottleReport:
    """The throttling of one broker."""

    def __init__(self, hindered: HinderedClients) -> None:
        self._hindered = hindered
        self.counts: dict[tuple[QuotaKind, QuotaEntity], Throttled] = {
            (kind, ()): Throttled() for kind in QuotaKind
        }
        self._logged: dict[tuple[QuotaKind, QuotaEntity], set[tuple[str, ...]]] = {}
        self._lines = 0
        self._period_ends = -math.inf

    def note(
        self, kind: QuotaKind, limit: Limit, seconds: float, client: ThrottledClient, now: float
    ) -> None:
        """Count one wait, and log the first wait of its bucket."""
        setting = f"{kind.value}={_number(limit.rate)}"
        entity = entity_text(limit.entity)
        self._hindered.note(
            Hindrance.QUOTA,
            client.host,
            principal=client.principal,
            client_id=client.client_id,
            subject=setting,
            detail=entity,
            wait=seconds,
        )
        quota = kind, limit.entity
        has_room = quota in self.counts or len(self.counts) < MAX_COUNTED_QUOTAS + len(QuotaKind)
        counts = self.counts.setdefault(quota if has_room else (kind, ()), Throttled())
        counts.times += 1
        counts.seconds += seconds
        if now >= self._period_ends:
            self._period_ends = now + PERIOD
            self._lines = 0
            self._logged.clear()
        if self._lines == LINES_OF_ALL_QUOTAS:
            return
        logged = self._logged.setdefault(quota, set())
        if limit.bucket in logged or len(logged) == LINES_OF_A_QUOTA:
            return
        logged.add(limit.bucket)
        self._lines += 1
        _EVENTS.info(
            "client.throttled",
            client=",".join(map("=".join, zip(limit.bucket[::2], limit.bucket[1::2], strict=True))),
            peer=client.peer,
            quota=setting,
            entity=entity,
            throttle_ms=milliseconds(seconds),
        )

    def forget_removed(self, stored: StoredQuotas) -> None:
        """Make room for the counts of new quotas, and forget whom the former quotas have held back."""
        self._hindered.forget(Hindrance.QUOTA)
        for kind, entity in tuple(self.counts):
            if entity and kind.value not in stored.get(entity, ()):
                del self.counts[kind, entity]


def name_stored_quotas(stored: StoredQuotas) -> None:
    """Log the quotas with which a broker starts. Releases before 0.3.0 stored quotas without effect."""
    named = (
        f"{entity_text(entity)}: " + " ".join(f"{key}={_number(rate)}" for key, rate in values.items())
        for entity, values in islice(stored.items(), MAX_NAMED_QUOTAS)
    )
    _EVENTS.info(
        "quotas.enforced",
        entities=len(stored),
        quotas="; ".join(named) + ("; …" if len(stored) > MAX_NAMED_QUOTAS else ""),
        hint="`kraft quotas list` shows all quotas, and `kraft quotas delete` removes them",
    )


def _number(rate: float) -> str:
    return str(rate).removesuffix(".0")
