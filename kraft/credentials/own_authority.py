"""Reads an authority that the operator has made with other tools, and checks that nodes can use it."""

from collections.abc import Sequence
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from kraft.credentials.certificate_folder import CertificateFolderError, read_identity
from kraft.credentials.certificates import CertifiedKey, Validity, is_issued_by

MAX_CHAIN: Final = 5
MIN_RSA_BITS: Final = 2048
_CONTENT: Final = (
    "Give a PEM file with the authority's unencrypted RSA or EC key, its certificate, "
    "and then each certificate above, up to the root."
)


def read_own_authority(path: Path, now: datetime, further: Sequence[Path] = ()) -> CertifiedKey:
    """The authority in a PEM file, which `further` files continue. Raises CertificateFolderError, OSError."""
    try:
        authority = read_identity(path, *further)
    except CertificateFolderError:
        raise CertificateFolderError(f"{path} lacks a certificate or its key. {_CONTENT}") from None
    if problem := _problem(authority, now):
        raise CertificateFolderError(f"{path}: {problem}")
    return authority


def _problem(authority: CertifiedKey, now: datetime) -> str | None:
    chain = authority.chain
    validity = Validity.of(authority.chain)
    if len(chain) > MAX_CHAIN or not all(is_issued_by(*pair) for pair in pairwise((*chain, chain[-1]))):
        return f"the certificates do not lead to a root within {MAX_CHAIN} steps. {_CONTENT}"
    if not all(_may_issue(link, below) for below, link in enumerate(chain)):
        return "the certificate may not issue others. Use one with CA:TRUE and the key usage keyCertSign."
    if any(
        isinstance(extension.value, x509.NameConstraints) for link in chain for extension in link.extensions
    ):
        return (
            "the authority has name constraints, and node certificates also include localhost. "
            "Use an authority without name constraints."
        )
    if isinstance(authority.key, rsa.RSAPrivateKey) and authority.key.key_size < MIN_RSA_BITS:
        return f"the key is too weak for TLS. Use at least {MIN_RSA_BITS} bits."
    if not validity.covers(now):
        return (
            f"the authority is valid only from {validity.start:%Y-%m-%d} to {validity.end:%Y-%m-%d}. "
            "Check the file and the clock."
        )
    return None


def _may_issue(certificate: x509.Certificate, authorities_below: int) -> bool:
    is_authority = False
    for extension in certificate.extensions:
        match extension.value:
            case x509.BasicConstraints(ca=True, path_length=length):
                is_authority = length is None or length >= authorities_below
            case x509.KeyUsage(key_cert_sign=False):
                return False
    return is_authority
