"""Tells who the client of a finished handshake is, or why a handshake has failed."""

import ssl
from time import time
from typing import TYPE_CHECKING, Final

from kraft.server.security.tls.names import subject_of

if TYPE_CHECKING:
    from kraft.server.security.tls.contexts import ListenerTls

NOT_TLS: Final = "the client does not use TLS. Set its security.protocol to SSL or SASL_SSL"
_FOREIGN: Final = "the client's certificate is from an authority that is not in the trust store"
_BY_VERIFY_CODE: Final = {
    9: "the client's certificate is not valid yet",
    10: "the client's certificate has expired",
    26: "the client's certificate is not meant for clients. It needs the extended key usage clientAuth",
    **dict.fromkeys((2, 18, 19, 20, 21), _FOREIGN),
}
"""By OpenSSL's X509_V_ERR codes."""
_DISTRUSTED: Final = (
    "the client does not trust the broker's certificate. Check its trust store and the host name"
)
_BY_REASON: Final = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client has no certificate, and ssl.client.auth is required",
    "NO_SHARED_CIPHER": "the client offers none of ssl.cipher.suites that fit the broker's key",
    "UNSUPPORTED_PROTOCOL": "the client offers none of ssl.enabled.protocols",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "the client considers the broker's certificate expired",
    "SSLV3_ALERT_BAD_CERTIFICATE": _DISTRUSTED,
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": _DISTRUSTED,
    "TLSV1_ALERT_UNKNOWN_CA": _DISTRUSTED,
}


class RefusedClientError(Exception):
    """TLS would accept the client, and the listener does not. The message is the reason."""


def certificate_user(connection: ssl.SSLObject, served: ListenerTls) -> str | None:
    """The user of the client's certificate; None without one, or if SASL names the user.

    Raises RefusedClientError.
    """
    certificate = connection.getpeercert(binary_form=True)
    if certificate is None:
        return None
    if connection.session_reused:  # TLS 1.2 resumes a session without looking at the certificate again
        not_after = (connection.getpeercert() or {})["notAfter"]
        if ssl.cert_time_to_seconds(str(not_after)) < time():
            raise RefusedClientError(_BY_VERIFY_CODE[10])
    if served.settings.protocol.uses_sasl:
        return None
    try:
        name = subject_of(certificate)
    except ValueError:
        raise RefusedClientError("the name in the client's certificate cannot be read") from None
    user = served.rules.user_of(name)
    if user is None:
        raise RefusedClientError(f"none of ssl.principal.mapping.rules matches {name}")
    return user


def failure_reason(error: ssl.SSLError | RefusedClientError) -> str:
    """The reason for the log."""
    if isinstance(error, RefusedClientError):
        return str(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return _BY_VERIFY_CODE.get(
            error.verify_code, f"the client's certificate is refused: {error.verify_message}"
        )
    reason = getattr(error, "reason", None) or "UNKNOWN"
    return _BY_REASON.get(reason, f"TLS has failed: {reason.lower().replace('_', ' ')}")
