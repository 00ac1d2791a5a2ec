"""Reads the certificates that brokers present to this client."""

import ssl
from typing import Any

import msgspec

from kraft.admin.operations.target import Target


class BrokerCertificate(msgspec.Struct, frozen=True):
    """A broker's certificate, and its end in milliseconds since the epoch."""

    broker: int
    subject: str
    expires_ms: int
    authority_expires_ms: int | None = None
    """The end of the authority that has issued the certificate, if this client's trust store has it."""


async def read_certificate(target: Target, broker: int) -> BrokerCertificate | None:
    """The certificate of a new connection, since an older connection misses a renewal. None without TLS."""
    cluster = target.cluster
    if cluster.options.security.tls is None:
        return None
    from cryptography import x509

    purpose = cluster.new_purpose("certificate")
    try:
        presented = (await cluster.connection(broker, purpose)).peer_certificate
    finally:
        cluster.close_purpose(purpose)
    try:
        certificate = x509.load_der_x509_certificate(presented)
        subject = certificate.subject.rfc4514_string()
    except ValueError, x509.InvalidVersion:
        raise ConnectionError(f"the certificate of broker {broker} is malformed") from None
    expires_ms = int(certificate.not_valid_after_utc.timestamp() * 1000)
    issuer = sorted(str(attribute.value) for attribute in certificate.issuer)
    return BrokerCertificate(broker, subject, expires_ms, _end_of(issuer, cluster.options.security.tls))


def _end_of(issuer: list[str], context: ssl.SSLContext) -> int | None:
    """The latest end of the trusted authorities whose names have the sorted parts `issuer`."""
    trusted: list[dict[str, Any]] = context.get_ca_certs()
    ends = (
        ssl.cert_time_to_seconds(authority["notAfter"]) * 1000
        for authority in trusted
        if sorted(value for part in authority["subject"] for _, value in part) == issuer
    )
    return max(ends, default=None)
