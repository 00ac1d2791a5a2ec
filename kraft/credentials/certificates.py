"""Makes an authority, and the certificates that it issues to nodes and clients. New keys are EC P-256.

The extensions satisfy the strict checks of OpenSSL (Python 3.13), Java and Go. This module loads
`cryptography`, so import it only where security is configured.
"""

import ipaddress
import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple, Self

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
CLOCK_SKEW: Final = timedelta(hours=1)
MAX_NAME_BYTES: Final = 64
"""The limit of a common name, from RFC 5280."""

_LABEL: Final = r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?"
_HOST_NAME: Final = re.compile(rf"(\*\.)?({_LABEL}\.)*(?!\d+$){_LABEL}")
_MAX_HOST_NAME: Final = 253


class Validity(NamedTuple):
    """The first and the last moment at which a certificate is valid."""

    start: datetime
    end: datetime

    @classmethod
    def days(cls, days: float, now: datetime | None = None) -> Self:
        """Valid for `days` from `now`, and from an hour earlier, for machines whose clocks are behind."""
        now = now or datetime.now(UTC)
        return cls(now - CLOCK_SKEW, now + timedelta(days=days))

    @classmethod
    def of(cls, chain: Sequence[x509.Certificate]) -> Self:
        """The time in which all certificates of a chain are valid."""
        return cls(
            max(certificate.not_valid_before_utc for certificate in chain),
            min(certificate.not_valid_after_utc for certificate in chain),
        )

    def covers(self, moment: datetime) -> bool:
        return self.start <= moment < self.end


class CertifiedKey(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
    issuers: tuple[x509.Certificate, ...] = ()
    """The authorities above the certificate, the nearest first."""

    @property
    def chain(self) -> tuple[x509.Certificate, ...]:
        return (self.certificate, *self.issuers)

    @property
    def certificate_pem(self) -> str:
        return as_pem([self.certificate])

    @property
    def key_pem(self) -> str:
        """The key as unencrypted PKCS #8, which is the only form that Java reads."""
        return self.key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ).decode()

    @property
    def pem(self) -> str:
        """The key, then the certificates: a key store of the type PEM."""
        return self.key_pem + as_pem(self.chain)


def as_pem(certificates: Iterable[x509.Certificate]) -> str:
    """The text of a file with these certificates."""
    return b"".join(
        certificate.public_bytes(serialization.Encoding.PEM) for certificate in certificates
    ).decode()


def is_issued_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    """Whether the authority's key has signed the certificate."""
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def make_authority(name: str, validity: Validity) -> CertifiedKey:
    """A self-signed authority, which can issue certificates to nodes and clients, and to no authority."""
    key = ec.generate_private_key(ec.SECP256R1())
    builder = _builder(name, key, validity, authority=True).issuer_name(_subject(name))
    return CertifiedKey(builder.sign(key, hashes.SHA256()), key)


def issue_node(authority: CertifiedKey, name: str, hosts: Sequence[str], validity: Validity) -> CertifiedKey:
    """A certificate for `CN=name` at the host names and addresses `hosts`.

    A node both accepts and opens connections, so the certificate is a server's and a client's. Raises
    ValueError for a bad name or host.
    """
    if not hosts:
        raise ValueError(f"{name}: a node's certificate needs a host name or an address")
    return _issue(authority, name, hosts, validity)


def issue_client(authority: CertifiedKey, name: str, validity: Validity) -> CertifiedKey:
    """A certificate for `CN=name`, with which nobody can pose as a server. Raises ValueError."""
    return _issue(authority, name, (), validity)


def normal_hosts(hosts: Iterable[str]) -> tuple[str, ...]:
    """The hosts as a certificate spells them. Raises ValueError."""
    return tuple(str(name.value) for name in _alternative_names(hosts))


def hosts_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """The host names and addresses that a certificate is valid for."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress))


def _issue(authority: CertifiedKey, name: str, hosts: Sequence[str], validity: Validity) -> CertifiedKey:
    key = ec.generate_private_key(ec.SECP256R1())
    uses = [ExtendedKeyUsageOID.SERVER_AUTH] if hosts else []
    builder = (
        _builder(name, key, validity, authority=False)
        .issuer_name(authority.certificate.subject)
        .add_extension(_key_identifier(authority), False)
        .add_extension(x509.ExtendedKeyUsage([*uses, ExtendedKeyUsageOID.CLIENT_AUTH]), False)
    )
    if hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName(_alternative_names(hosts)), False)
    intermediates = authority.chain[:-1]  # for clients that trust only the root
    return CertifiedKey(builder.sign(authority.key, hashes.SHA256()), key, intermediates)


def _key_identifier(authority: CertifiedKey) -> x509.AuthorityKeyIdentifier:
    """The identifier that the authority has given itself. Other tools derive it in other ways."""
    try:
        own = authority.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own)


def _builder(
    name: str, key: ec.EllipticCurvePrivateKey, validity: Validity, *, authority: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=authority,
        crl_sign=authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(_subject(name))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(validity.start)
        .not_valid_after(validity.end)
        .add_extension(x509.BasicConstraints(ca=authority, path_length=0 if authority else None), True)
        .add_extension(usage, True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
    )


def _subject(name: str) -> x509.Name:
    if not 1 <= len(name.encode()) <= MAX_NAME_BYTES:
        raise ValueError(f"{name!r}: a certificate's name must have 1 to {MAX_NAME_BYTES} bytes")
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _alternative_names(hosts: Iterable[str]) -> list[x509.GeneralName]:
    return list(dict.fromkeys(map(_alternative_name, hosts)))


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        address = ipaddress.ip_address(host.removeprefix("[").removesuffix("]"))
    except ValueError:
        return x509.DNSName(_host_name(host))
    if address.is_unspecified:
        raise ValueError(f"{host}: no client connects to this address. Give the advertised host.")
    return x509.IPAddress(address)


def _host_name(host: str) -> str:
    try:
        name = host.removesuffix(".").encode("idna").decode().lower()
    except UnicodeError:
        name = ""
    if len(name) > _MAX_HOST_NAME or not _HOST_NAME.fullmatch(name):
        raise ValueError(f"{host!r}: neither a host name nor an address. Give the host without a port.")
    return name
