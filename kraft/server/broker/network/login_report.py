"""Counts logins for the metrics, and writes them to the audit log, which limits the rate of its lines."""

from collections.abc import Iterable

import msgspec

from kraft.server.broker.network.session import ClientSession
from kraft.server.security.audit import AuditLog
from kraft.server.security.sasl.steps import LoginRefused


class LoginCounts(msgspec.Struct):
    """The logins of one listener since the start, as Kafka's `Selector` counts them."""

    successful: int = 0
    successful_without_reauthentication: int = 0
    """Logins of clients that are too old to log in again."""
    failed: int = 0
    successful_reauthentications: int = 0
    failed_reauthentications: int = 0
    reauthentication_seconds: float = 0.0
    expired: int = 0
    revoked: int = 0


class LoginReport:
    """`counts` has the SASL listeners by name."""

    def __init__(self, listeners: Iterable[str], audit: AuditLog) -> None:
        self.counts = {name: LoginCounts() for name in listeners}
        self._audit = audit

    def succeeded(self, session: ClientSession, mechanism: str, *, can_repeat: bool) -> None:
        """Report a connection's first login."""
        counts = self.counts[session.listener]
        counts.successful += 1
        counts.successful_without_reauthentication += not can_repeat
        self._audit.logged_in(session.principal, session.address, session.listener, mechanism)

    def repeated(self, session: ClientSession, mechanism: str, seconds: float) -> None:
        """Report a re-authentication."""
        counts = self.counts[session.listener]
        counts.successful_reauthentications += 1
        counts.reauthentication_seconds += seconds
        self._audit.logged_in(session.principal, session.address, session.listener, mechanism)

    def failed(
        self, session: ClientSession, mechanism: str, refusal: LoginRefused, *, is_repeat: bool
    ) -> None:
        """Report a failed login or re-authentication."""
        counts = self.counts[session.listener]
        counts.failed += not is_repeat
        counts.failed_reauthentications += is_repeat
        self._audit.login_failed(session.address, session.listener, mechanism, refusal.reason, refusal.user)

    def expired(self, session: ClientSession) -> None:
        """Report a request in an expired session."""
        self.counts[session.listener].expired += 1
        self._ended(session, "the session has expired, and the client has not logged in again")

    def revoked(self, session: ClientSession) -> None:
        """Report the end of a session whose credential is gone."""
        self.counts[session.listener].revoked += 1
        self._ended(session, "the credential of the session has been removed")

    def _ended(self, session: ClientSession, reason: str) -> None:
        self._audit.login_failed(
            session.address, session.listener, "", reason, session.principal.partition(":")[2]
        )
