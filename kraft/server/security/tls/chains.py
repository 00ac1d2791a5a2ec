"""Finds certificates that Java accepts and OpenSSL refuses, by a handshake in memory."""

import contextlib
import ssl
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from kraft.server.security.tls.contexts import ListenerTls

_SEEMS_SELF_SIGNED: Final = 18
_REMEDIES: Final = {
    _SEEMS_SELF_SIGNED: "Give the authority another subject",
    67: "Give the authority a key of at least 2048 bits",
    68: "Sign with SHA-256",
    **dict.fromkeys((24, 32, 79), "Make the authority with basicConstraints=CA:TRUE, and let it sign"),
}
"""By OpenSSL's `X509_V_ERR_…`. Other failures, such as an unknown issuer, are the same in Java."""


def problem_with_chain(loaded: ListenerTls) -> str | None:
    """The reason why OpenSSL refuses the listener's certificate, although its authorities are trusted.

    The certificates of clients usually come from the same authority and script, and fail in the same way.
    """
    own, *others = loaded.certificates
    if not (authorities := [certificate.der for certificate in others if certificate.der != own.der]):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=b"".join(authorities))
    try:
        shake_hands(context, loaded.server, None)
    except ssl.SSLCertVerificationError as error:
        reason = error.verify_message
        if error.verify_code == _SEEMS_SELF_SIGNED:
            if not any(_has_issued(authority, own.der) for authority in authorities):
                return None
            reason = f"it has the subject of its authority, {own.subject}, and passes for self-signed"
        if remedy := _REMEDIES.get(error.verify_code):
            return (
                f"listener {own.listener}: OpenSSL refuses the certificate: {reason}. Python and librdkafka "
                f"cannot verify this listener, and it admits no client with such a certificate. {remedy}."
            )
    except ssl.SSLError:  # the listener has asked for a certificate, after its own was accepted
        pass
    return None


def _has_issued(authority: bytes, certificate: bytes) -> bool:
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        issuer = x509.load_der_x509_certificate(authority)
        x509.load_der_x509_certificate(certificate).verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion:
        return False
    return True


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, host: str | None) -> None:
    """Run a handshake without a connection. Raises SSLError, or ValueError for an invalid `host`."""
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    calling = client.wrap_bio(to_client, to_server, server_hostname=host)
    serving = server.wrap_bio(to_server, to_client, server_side=True)
    for side in (calling, serving) * 3:  # three round trips complete a handshake of any version
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
