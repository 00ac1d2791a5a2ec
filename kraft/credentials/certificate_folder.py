"""A folder with an authority and the certificates that the authority has issued.

    ca.pem            the certificates of the trusted authorities: everybody's trust store
    ca.key            the key and the certificate of the authority that issues, and its chain up to the root
    next-ca.key       the same of the authority that will issue, during a rollover
    nodes/NAME.pem    a node's key store
    clients/NAME.pem  a client's key store

A key store is one file, so that no reader meets a new key beside an old certificate.
"""

import contextlib
import os
import re
import secrets
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, Literal, NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from kafkawire.codec.text_files import decode_ascii_format
from kraft.credentials.certificates import (
    CLOCK_SKEW,
    CertifiedKey,
    Validity,
    as_pem,
    hosts_of,
    is_issued_by,
    issue_client,
    issue_node,
    make_authority,
    normal_hosts,
)
from kraft.credentials.private_files import PUBLIC, replace_file
from kraft.system import files

AUTHORITY_DAYS: Final = 3650
CERTIFICATE_DAYS: Final = 365

Kind = Literal["authority", "node", "client"]

_SUBFOLDERS: Final[dict[Kind, str]] = {"node": "nodes", "client": "clients"}
_NAME: Final = re.compile(r"\w[\w.@-]{0,63}", re.ASCII)
_MAX_FILE_BYTES: Final = 1024 * 1024


class CertificateFolderError(Exception):
    """The folder cannot do what was asked. The message is one line, with the next step."""


class StoredCertificate(NamedTuple):
    """A certificate and its file."""

    kind: Kind
    name: str
    path: Path
    certificate: x509.Certificate

    @property
    def expires(self) -> datetime:
        return self.certificate.not_valid_after_utc

    @property
    def hosts(self) -> tuple[str, ...]:
        return hosts_of(self.certificate)


class CertificateFolder:
    """The folder at the time `now`. Methods raise CertificateFolderError or OSError."""

    def __init__(self, path: Path, now: datetime) -> None:
        self.path = path
        self.trust_store = path / "ca.pem"
        self.authority_key = path / "ca.key"
        self.next_key = path / "next-ca.key"
        self.now = now

    def create(self) -> None:
        """Make the folder if it is missing. The folder is not private, because clients read `ca.pem`."""
        self.path.mkdir(parents=True, exist_ok=True)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Make the folder if it is missing, and let other writers wait until the block ends."""
        self.create()
        with files.locked_folder(self.path):
            yield

    @property
    def has_authority(self) -> bool:
        """Raises OSError if the disk cannot tell."""
        return any(
            os.path.islink(path) or files.exists(path) for path in (self.authority_key, self.trust_store)
        )

    def key_store(self, kind: Kind, name: str) -> Path:
        """The file of a node or a client. Raises ValueError."""
        if not _NAME.fullmatch(name):
            raise ValueError(
                f"{name!r} is not a valid name. Use up to 64 letters, digits and the characters _-.@"
            )
        return self.path / _SUBFOLDERS[kind] / f"{name}.pem"

    def authorities(self) -> list[StoredCertificate]:
        """The trusted authorities. There are two during a rollover."""
        return [
            StoredCertificate("authority", _common_name(certificate), self.trust_store, certificate)
            for certificate in _read_certificates(self.trust_store)
        ]

    def issued(self) -> list[StoredCertificate]:
        """The certificates of the nodes, then of the clients."""
        return [
            StoredCertificate(kind, path.stem, path, _read_certificates(path)[0])
            for kind, folder in _SUBFOLDERS.items()
            for path in sorted((self.path / folder).glob("[!.]*.pem"))
        ]

    def read(self, kind: Kind, name: str) -> StoredCertificate:
        """The certificate of a node or a client."""
        path = self.key_store(kind, name)
        return StoredCertificate(kind, name, path, _read_certificates(path)[0])

    def issuer(self) -> x509.Certificate:
        """The certificate of the authority that issues."""
        return self.issuing_chain()[0]

    def issuing_chain(self) -> list[x509.Certificate]:
        """The certificate of the authority that issues, and the certificates above."""
        return _read_certificates(self._existing_key())

    def next_chain(self) -> list[x509.Certificate]:
        """The same of the authority that will issue. Empty except after the step `trust`."""
        return _read_certificates(self.next_key) if self.next_key.exists() else []

    def check_trusted(self) -> None:
        """Raise CertificateFolderError if the trust store lacks the authority that issues."""
        if self.issuing_chain()[-1] not in _read_certificates(self.trust_store):
            raise CertificateFolderError(
                f"{self.trust_store} lacks the authority of {self.authority_key.name}. "
                "Copy both files from a node that works."
            )

    def check_files(self) -> None:
        """Raise CertificateFolderError unless the keys are whole, and the trust store fits them."""
        self._authority()
        if self.next_key.exists():
            read_identity(self.next_key)
        self.check_trusted()

    def date_problem(self) -> str | None:
        """The reason why the authority is not valid now. The caller ends the last sentence with a remedy."""
        validity = Validity.of(self.issuing_chain())
        if validity.covers(self.now):
            return None
        is_early = self.now < validity.start
        fact = (
            f"is not valid before {validity.start:%Y-%m-%d %H:%M} UTC"
            if is_early
            else f"expired on {validity.end:%Y-%m-%d}"
        )
        return (
            f"the authority in {self.path} {fact}, and this machine's date is {self.now:%Y-%m-%d}. "
            "Correct the clock. If the clock is right"
        )

    def require_no_authority(self) -> None:
        """Raise CertificateFolderError if the folder has an authority."""
        if self.has_authority:
            raise CertificateFolderError(
                f"{self.path} already has a certificate authority, which is never overwritten. "
                "See `kraft certificates rollover --help`."
            )

    def make_authority(
        self, days: float = AUTHORITY_DAYS, own: CertifiedKey | None = None
    ) -> StoredCertificate:
        """Make the folder's first authority, or store the operator's `own`."""
        self.require_no_authority()
        authority = own or self._new_authority(days)
        self.create()
        replace_file(self.authority_key, authority.pem)
        return self._trust([], authority)

    def issue(
        self, kind: Kind, name: str, hosts: Sequence[str] = (), days: float | Validity = CERTIFICATE_DAYS
    ) -> StoredCertificate:
        """Write a new key and certificate, and the authority if there is none. Raises ValueError for a name.

        The certificate is valid only while the authority is.
        """
        path = self.key_store(kind, name)
        hosts = normal_hosts(hosts)
        start, end = days if isinstance(days, Validity) else Validity.days(days, self.now)
        if not self.has_authority:
            self.make_authority(max((end - self.now).days + 1, AUTHORITY_DAYS))
        authority = self._authority()
        if problem := self.date_problem():
            raise CertificateFolderError(f"{problem}, see `kraft certificates rollover --help`.")
        first, last = Validity.of(authority.chain)
        validity = Validity(max(start, first), min(end, last))
        if kind == "node":
            identity = issue_node(authority, name, hosts, validity)
        else:
            identity = issue_client(authority, name, validity)
        replace_file(path, identity.pem)
        return StoredCertificate(kind, name, path, identity.certificate)

    def renew(self, stored: StoredCertificate, days: float | None = None) -> StoredCertificate:
        """Issue a certificate again, by default for as long as before."""
        lifetime = stored.expires - stored.certificate.not_valid_before_utc - CLOCK_SKEW
        was_cut_short = any(stored.expires == authority.expires for authority in self.authorities())
        usual = CERTIFICATE_DAYS if was_cut_short else max(1, round(lifetime / timedelta(days=1)))
        return self.issue(stored.kind, stored.name, stored.hosts, days or usual)

    # -- rollover: three steps, between which the files are distributed ---------------------------

    def trust_next_authority(
        self, days: float = AUTHORITY_DAYS, own: CertifiedKey | None = None
    ) -> StoredCertificate:
        """Step 1: add a new authority, or the operator's `own`, to the trust store."""
        trusted = [authority.certificate for authority in self.authorities()]
        if self._authority().certificate == (own and own.certificate):
            raise CertificateFolderError(
                "this authority already issues the certificates. Specify a different one."
            )
        if own or not ((chain := self.next_chain()) and Validity.of(chain).covers(self.now)):
            replace_file(self.next_key, (own or self._new_authority(days)).pem)
        return self._trust(trusted, read_identity(self.next_key))

    def issue_by_next_authority(self) -> list[StoredCertificate]:
        """Step 2: let the new authority issue every certificate again. The old key is kept."""
        self.use_next_authority()
        return [self.renew(stored) for stored in self.of_other_authorities()]

    def use_next_authority(self) -> None:
        """The first half of step 2, after which the new authority issues."""
        if self.next_key.exists():
            self._trust(
                [authority.certificate for authority in self.authorities()], read_identity(self.next_key)
            )
            self.keep_old_key()
            files.replace(self.next_key, self.authority_key)
        elif not self._has_old_authorities():
            raise CertificateFolderError("there is no new authority. Begin with the step `trust`.")

    def keep_old_key(self, unless: str = "") -> None:
        """Copy the key of the authority that issues, `unless` that is the text that will replace the key."""
        with contextlib.suppress(CertificateFolderError):  # a damaged key is of no use
            old = self._authority()
            if old.pem != unless:
                replace_file(self.path / f"old-ca-{old.certificate.serial_number:x}.key", old.pem)

    def retire_old_authorities(self) -> StoredCertificate:
        """Step 3: trust only the authority that issues."""
        if not self._has_old_authorities():
            raise CertificateFolderError("there is only one authority. Begin with the step `trust`.")
        if self.next_key.exists() or self.of_other_authorities():
            raise CertificateFolderError("the old authority is still in use. Run the step `issue` first.")
        return self.trust_only_issuer()

    def trust_only_issuer(self) -> StoredCertificate:
        """Step 3 without its checks."""
        return self._trust([], self._authority())

    def of_other_authorities(self) -> list[StoredCertificate]:
        """The certificates that are not from the authority that issues."""
        authority = self.issuer()
        return [stored for stored in self.issued() if not is_issued_by(stored.certificate, authority)]

    def _has_old_authorities(self) -> bool:
        chain = self.issuing_chain()
        return any(authority.certificate not in chain for authority in self.authorities())

    def _new_authority(self, days: float) -> CertifiedKey:
        # Two authorities of one name would confuse clients during a rollover.
        return make_authority(f"kraft-node authority {secrets.token_hex(4)}", Validity.days(days, self.now))

    def _authority(self) -> CertifiedKey:
        return read_identity(self._existing_key())

    def _existing_key(self) -> Path:
        if not self.authority_key.exists():
            raise CertificateFolderError(
                f"{self.authority_key} is missing. Use the folder that has the authority's key."
            )
        return self.authority_key

    def _trust(self, others: Sequence[x509.Certificate], authority: CertifiedKey) -> StoredCertificate:
        """Write the trust store with the authority's chain at its end, and return the authority."""
        chain = authority.chain
        replace_file(
            self.trust_store,
            as_pem([*(certificate for certificate in others if certificate not in chain), *chain]),
            PUBLIC,
        )
        return self.authorities()[-len(chain)]


def _common_name(certificate: x509.Certificate) -> str:
    return certificate.subject.rfc4514_string().removeprefix("CN=")


def _read_pem(*paths: Path) -> bytes:
    texts = []
    for path in paths:
        with path.open("rb") as file:
            texts.append(decode_ascii_format(file.read(_MAX_FILE_BYTES)))
    return "\n".join(texts).encode()


def _read_certificates(path: Path, *further: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(_read_pem(path, *further))
    except ValueError, x509.InvalidVersion:
        raise CertificateFolderError(
            f"{path} has no certificate in PEM. Restore or remove the file."
        ) from None


def read_identity(path: Path, *further: Path) -> CertifiedKey:
    """The key and the certificates of one or more PEM files. Raises CertificateFolderError or OSError."""
    certificate, *issuers = _read_certificates(path, *further)
    try:
        key = serialization.load_pem_private_key(_read_pem(path, *further), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if (
        not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)
        or key.public_key() != certificate.public_key()
    ):
        raise CertificateFolderError(
            f"{path} lacks the unencrypted EC key or RSA key of its first certificate. Restore the file."
        )
    return CertifiedKey(certificate, key, tuple(issuers))
