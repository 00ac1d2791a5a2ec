"""The dates on which a node's certificates expire, and the warnings before."""

import asyncio
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final

from kraft.credentials.certificate_expiry import WARNING_PERIOD
from kraft.process.events import Events

if TYPE_CHECKING:
    from kraft.server.security.tls.contexts import CertificateInUse

CHECK_INTERVAL: Final = 60.0
REPEAT_AFTER: Final = timedelta(days=1)
MAX_WARNINGS: Final = 10
"""Certificates that are warned of. A bundle of public authorities may have many old ones."""

_EVENTS = Events("tls")


def by_expiry(certificates: Iterable[CertificateInUse]) -> list[CertificateInUse]:
    """The certificates, the next to expire first. A subject counts once in a store, by its latest end."""
    ordered = sorted(certificates, key=lambda each: each.not_after)
    latest = {(each.listener, each.store, each.subject): each for each in ordered}
    return sorted(latest.values(), key=lambda each: each.not_after)


class ExpiryWarnings:
    """Logs each certificate that expires soon once a day, and once more when the certificate has expired."""

    def __init__(self, certificates: Callable[[], Iterable[CertificateInUse]]) -> None:
        self._certificates = certificates
        self._warned: dict[tuple[bytes, bool], datetime] = {}

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            self.check(datetime.now(UTC))
            await asyncio.sleep(CHECK_INTERVAL)

    def check(self, now: datetime) -> None:
        """Log the warnings that are due."""
        self._warned = {key: at for key, at in self._warned.items() if now - at < REPEAT_AFTER}
        due = [each for each in by_expiry(self._certificates()) if each.not_after - now < WARNING_PERIOD]
        distinct = {each.der: each for each in due}
        for each in sorted(distinct.values(), key=lambda each: each.store != "keystore")[:MAX_WARNINGS]:
            expired = each.not_after < now
            if (each.der, expired) in self._warned:
                continue
            self._warned[each.der, expired] = now
            values: dict[str, Any] = {
                "store": each.store,
                "subject": each.subject,
                "expires": each.not_after.isoformat(),
            }
            if expired:
                _EVENTS.error("certificate.expired", listener=each.listener, **values)
            else:
                days = (each.not_after - now).days
                _EVENTS.warning("certificate.expiring", listener=each.listener, **values, days_left=days)
