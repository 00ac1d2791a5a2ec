"""The types that describe a secured connection. Plaintext clients load no other module of this package."""

import math
from collections.abc import Awaitable, Callable
from ssl import SSLContext
from typing import NamedTuple, Protocol, runtime_checkable

TokenResult = str | tuple[str, float]
"""A bearer token, optionally with its expiry in seconds since the epoch."""

TokenFunction = Callable[[], TokenResult | Awaitable[TokenResult]]

SaslExchange = Callable[[bytes], Awaitable[bytes]]
"""Sends one SASL message and returns the broker's message."""


class SaslMechanism(Protocol):
    """The client's side of a SASL mechanism. All connections of a client share one instance."""

    name: str

    async def prepare(self) -> None:
        """Obtain credentials. This call does not count towards the timeout of a new connection."""

    async def authenticate(self, exchange: SaslExchange) -> None:
        """Prove the client's identity; raises SecurityError."""


class NoCredentialsError(ConnectionError):
    """A broker has responded, but the client cannot get credentials for now. The text ends with advice."""


class StaleCredentialsError(ConnectionError):
    """The broker has refused credentials that it accepted before. The next login will have new ones."""


@runtime_checkable
class HostBoundSasl(Protocol):
    """A mechanism whose credentials depend on the broker, as Kerberos' tickets do."""

    name: str

    def at(self, host: str) -> SaslMechanism:
        """The mechanism for one connection to `host`."""


class LoginAges(NamedTuple):
    """Times of the event loop, for an owner that prefers a new connection to a re-authentication."""

    replace_at: float = math.inf
    """From here on, a new connection gets new credentials."""
    renew_at: float = math.inf
    """From here on, the next request starts the re-authentication."""
    usable_until: float = math.inf
    """The latest time to which the owner may put off that re-authentication."""


class Security(NamedTuple):
    """The encryption and the authentication of connections. The default is PLAINTEXT."""

    tls: SSLContext | None = None
    sasl: SaslMechanism | HostBoundSasl | None = None

    def mechanism_at(self, host: str) -> SaslMechanism | None:
        """The mechanism for one connection to `host`."""
        return self.sasl.at(host) if isinstance(self.sasl, HostBoundSasl) else self.sasl


PLAINTEXT = Security()
