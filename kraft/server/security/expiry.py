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
    ordered = sorted(certificates, key=lambda certificate: certificate.not_after)
    latest = {
        (certificate.listener, certificate.store, certificate.subject): certificate for certificate in ordered
    }
    return sorted(latest.values(), key=lambda certificate: certificate.not_after)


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
        due = [
            certificate
            for certificate in by_expiry(self._certificates())
            if certificate.not_after - now < WARNING_PERIOD
        ]
        distinct = {certificate.der: certificate for certificate in due}
        for certificate in sorted(distinct.values(), key=lambda certificate: certificate.store != "keystore")[
            :MAX_WARNINGS
        ]:
            expired = certificate.not_after < now
            if (certificate.der, expired) in self._warned:
                continue
            self._warned[certificate.der, expired] = now
            values: dict[str, Any] = {
                "store": certificate.store,
                "subject": certificate.subject,
                "expires": certificate.not_after.isoformat(),
            }
            if expired:
                _EVENTS.error("certificate.expired", listener=certificate.listener, **values)
            else:
                days = (certificate.not_after - now).days
                _EVENTS.warning(
                    "certificate.expiring", listener=certificate.listener, **values, days_left=days
                )
