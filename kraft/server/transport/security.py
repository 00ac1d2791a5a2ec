"""What protects a node's links beside the cluster's secret, and the words for a failed TLS handshake."""

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, Protocol

import msgspec
from aiohttp import web

TLS_ON_ALL_NODES: Final = (
    "Give node.listener the same protocol on all nodes; "
    "node.tls.optional=true allows both during a rolling restart."
)
_HOST_MISMATCHES: Final = (62, 64)
"""OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH."""
_OUT_OF_DATE: Final = (9, 10)
"""OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""


class LinkTls(Protocol):
    """TLS of `node.listener`. Each new connection asks for its context, and so follows a reload."""

    is_optional: bool
    """Whether peers without TLS are still served and dialled, while a cluster changes to TLS."""

    def server_context(self) -> ssl.SSLContext:
        """A context that lets callers without a certificate in, so that probes reach `/health`."""

    def client_context(self) -> ssl.SSLContext:
        """A context that verifies the peer, and shows this node's certificate."""

    def needs_certificate(self) -> bool:
        """Whether every route but the probes' refuses a caller without a certificate."""

    def own_name(self) -> str:
        """A name in this node's certificate. A node reaches itself at an address that may have no name."""


class LinkSecurity(msgspec.Struct, frozen=True):
    """The settings that a node's server and its peers share."""

    tls: LinkTls | None = None
    previous_secret: Callable[[], bytes] | None = None
    """Reveals a second secret that is accepted and tried, while a cluster changes its secret."""
    further_secrets: Callable[[], tuple[bytes, ...]] = tuple
    """Reveals secrets that only the server accepts. `admit` decides what they are good for."""
    lent_tls: LinkTls | None = None
    """The TLS of another listener, which a plain port serves for links alone."""
    admit: Callable[[web.Request, bytes], bool] | None = None
    """Whether a link with this proven secret gets all handlers, or only the controller's.

    Raises AuthenticationError if the link gets none.
    """
    dialled: Callable[[bytes], object] = lambda _certificate: None
    """Gets the certificate of each dialled peer that has proven the cluster's id and secret."""

    def secrets(self, current: bytes) -> tuple[bytes, ...]:
        """The secrets to accept, and to try in this order."""
        return (current,) if self.previous_secret is None else (current, self.previous_secret())


SECRET_ONLY: Final = LinkSecurity()


def certificate_of(connection: asyncio.BaseTransport | web.Request) -> bytes | None:
    """The verified certificate of the other side, in DER."""
    session: ssl.SSLObject | None = connection.get_extra_info("ssl_object")
    return None if session is None else session.getpeercert(binary_form=True)


def certificate_problem(error: ssl.SSLCertVerificationError) -> str:
    """The reason why a certificate is refused, and the remedy."""
    if error.verify_code in _HOST_MISMATCHES:
        advice = "Add the name to the certificate, or reach the node by a name that the certificate has"
    elif error.verify_code in _OUT_OF_DATE:
        advice = "Renew the certificate, or correct the clock"
    else:
        advice = "Use a certificate for servers and clients, from an authority in this node's trust store"
    return f"{error.verify_message.rstrip('.')}. {advice}."


def tls_problem(error: ssl.SSLError) -> str:
    """OpenSSL's reason in words, without its source position."""
    return (getattr(error, "reason", None) or type(error).__name__).lower().replace("_", " ")
