"""The authority, the node's certificate, and the admin's client files of a secure node.

Each node has the authority's key, and issues its own certificate. So renewal needs no other node, and works
after any downtime. The key gives a node no new power: the cluster's secret already opens every link.

The clock may be wrong, so a renewal only widens: the new certificate is good wherever the old one was.
"""

import socket
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import msgspec

from kafkawire.shell_words import shell_safe
from kraft.credentials.certificate_folder import (
    CERTIFICATE_DAYS,
    CertificateFolder,
    CertificateFolderError,
    StoredCertificate,
)
from kraft.credentials.certificates import (
    CLOCK_SKEW,
    LOOPBACK,
    CertifiedKey,
    Validity,
    is_issued_by,
    normal_hosts,
)
from kraft.credentials.client_forms import ClientLogin
from kraft.credentials.initial_users import (
    INITIAL_USERS,
    initial_user,
    parse_initial_users,
    write_initial_users,
)
from kraft.credentials.own_authority import read_own_authority
from kraft.credentials.private_files import replace_file
from kraft.credentials.shared_authority import Authority, SharedAuthority
from kraft.process.events import Events
from kraft.server.config import NodeConfig
from kraft.server.data_directories import SECURE_FILE
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import fingerprints
from kraft.server.joining.secure_layout import ADMIN, MECHANISMS, NODE_NAME, SecureLayout
from kraft.system.files import exists
from metadata.configs.join_keys import AUTHORITY_FILES

RENEW_WITHIN: Final = timedelta(days=120)
MAX_KEPT_HOSTS: Final = 100
"""Names that a renewal takes over from the old certificate. Those of the oldest addresses go first."""
FURTHER_HOSTS: Final = "node.certificate.hosts"


def _hosts(config: NodeConfig) -> tuple[str, ...]:
    """The hosts for which a node's certificate must be valid. Raises JoinError."""
    network = config.network
    advertised = (
        network.advertised_node_listener,
        *(listener.address for listener in network.advertised_listeners),
    )
    further = config.settings[FURTHER_HOSTS]
    assert isinstance(further, tuple)
    try:
        return normal_hosts([*(address.host for address in advertised), *further, *LOOPBACK])
    except ValueError as error:
        raise JoinError(str(error)) from None


class SecureFiles:
    """The files below a metadata directory. Methods raise JoinError or OSError."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._layout = SecureLayout(directory)

    def read_authority(self, files: Sequence[Path]) -> CertifiedKey | None:
        """The authority in the files of `secure.authority.files`. Raises only JoinError."""
        try:
            return read_own_authority(files[0], datetime.now(UTC), files[1:]) if files else None
        except CertificateFolderError as error:
            raise JoinError(f"{AUTHORITY_FILES}: {error}") from None
        except OSError as error:
            raise JoinError(f"{AUTHORITY_FILES}: cannot read {error.filename}: {error.strerror}.") from None

    def trusts(self, files: Sequence[Path]) -> bool:
        """Whether clients that trust the certificates in the readable `files` accept this node."""
        declared = set()
        for path in files:
            with suppress(OSError, ValueError):
                declared.update(fingerprints(path.read_text("utf-8")))
        try:
            issuing = fingerprints(self.folder().authority_key.read_text("utf-8"))
        except OSError, ValueError:
            return True  # the renewal reports the damage
        return not declared.isdisjoint(issuing)

    def found(self, admin_password: str, authority: CertifiedKey | None = None) -> None:
        """Store or make the authority, and let an empty metadata log begin with the user `admin`."""
        folder = self.folder()
        if not exists(folder.trust_store):
            folder.authority_key.unlink(missing_ok=True)  # of a first start that was interrupted
            folder.make_authority(own=authority)
        path = Path(self._directory, INITIAL_USERS)
        try:
            users = parse_initial_users(path.read_text("utf-8")) if exists(path) else []
        except ValueError as error:
            raise JoinError(f"{path}: is damaged: {error}. Remove the file.") from None
        if all(user.name != ADMIN for user in users):
            admin = [initial_user(ADMIN, admin_password, mechanism) for mechanism in MECHANISMS]
            write_initial_users(self._directory, [*users, *admin])

    def authority(self) -> Authority:
        """The authority, for a joining node."""
        folder = self.folder()
        with folder.locked():
            return SharedAuthority(folder).export()

    def authority_for_backup(self) -> bytes | None:
        """The encoded authority. None if its files are missing or damaged, which the renewal reports."""
        folder = self.folder()
        try:
            if not folder.has_authority:
                return None
            with folder.locked():
                folder.check_files()
                return msgspec.json.encode(SharedAuthority(folder).export())
        except CertificateFolderError, OSError, ValueError:
            return None

    def take_over_authority(self, encoded: bytes) -> None:
        """Store the authority of a backup before `found`. An authority that is there already stays."""
        if not exists(self._layout.trust_store):
            self.adopt(msgspec.json.decode(encoded, type=Authority))

    def fingerprint(self) -> str:
        """The fingerprint that the join token pins."""
        try:
            return fingerprints(self._layout.trust_store.read_text("utf-8"))[0]
        except ValueError, IndexError:
            raise JoinError(f"{self._layout.trust_store} has no certificate. Restore the file.") from None

    def adopt(self, authority: Authority) -> None:
        """Store the authority of the cluster that this node joins."""
        SharedAuthority(self.folder()).adopt(authority)

    @staticmethod
    def check_hosts(config: NodeConfig) -> None:
        """Raise JoinError if no certificate can name the advertised hosts."""
        _hosts(config)

    def provide(self, config: NodeConfig) -> None:
        """Mark the directory, and renew. Raises only JoinError, and only if the node has no certificate."""
        with suppress(OSError):  # on a full disk, the next start writes the mark
            Path(self._directory, SECURE_FILE).touch()
        try:
            self.renew(config)
        except (JoinError, OSError) as error:
            # A full disk must not prevent a start. The running node logs the failure, and tries again.
            if not self._layout.key_store.exists():
                raise JoinError(f"cannot issue the certificate of this node: {error}") from None

    def renew(self, config: NodeConfig, now: datetime | None = None) -> bool:
        """Issue the node's certificate, unless the present one serves. Returns whether there is a new one."""
        hosts = _hosts(config)
        now = now or datetime.now(UTC)
        folder = self.folder(now)
        try:
            if not self._is_due(folder, hosts):
                return False
            with folder.locked():
                if not self._is_due(folder, hosts):  # a command has come in between
                    return False
                old = _own_certificate(folder)
                names = [*hosts, *_machine_name(), *(() if old is None else old.hosts[:MAX_KEPT_HOSTS])]
                issued = folder.issue("node", NODE_NAME, names, _validity(old, now))
        except (CertificateFolderError, ValueError) as error:
            raise JoinError(str(error)) from None
        Events("join").info(
            "certificate.issued", hosts=",".join(issued.hosts), expires=issued.expires.isoformat()
        )
        return True

    @staticmethod
    def _is_due(folder: CertificateFolder, hosts: tuple[str, ...]) -> bool:
        """Whether the node needs a new certificate. Raises an error if nobody would accept one now."""
        if not folder.authority_key.exists():
            raise JoinError(f"{folder.authority_key} is missing. Copy the file from a node that works.")
        folder.check_trusted()
        if problem := folder.date_problem():
            raise JoinError(
                shell_safe(t"{problem}, run `kraft certificates rollover start --dir {folder.path}`.")
            )
        own = _own_certificate(folder)
        return own is None or not _serves(folder, own, hosts)

    def write_clients(self, bootstrap: str, admin_password: str) -> None:
        """Write each of the admin's client files that is missing."""
        login = ClientLogin(bootstrap, ADMIN, admin_password, self._layout.trust_store)
        for name, text in login.files().items():
            if not (self._layout.clients / name).exists():
                replace_file(self._layout.clients / name, text)

    def update_clients(self, bootstrap: str, admin_password: str) -> None:
        """Give the admin's files the present address and authority. Deleted and edited files stay so."""
        clients = self._layout.clients
        present = {path.name: path.read_text("utf-8", "replace") for path in clients.glob(f"{ADMIN}[._]*")}
        login = ClientLogin(bootstrap, ADMIN, admin_password, self._layout.trust_store)
        for name, text in login.outdated_files(present).items():
            replace_file(clients / name, text)

    def folder(self, now: datetime | None = None) -> CertificateFolder:
        """The folder of the certificates."""
        return CertificateFolder(self._layout.certificates, now or datetime.now(UTC))


def _own_certificate(folder: CertificateFolder) -> StoredCertificate | None:
    try:
        return folder.read("node", NODE_NAME)
    except FileNotFoundError, CertificateFolderError:
        return None


def _serves(folder: CertificateFolder, own: StoredCertificate, hosts: tuple[str, ...]) -> bool:
    chain = folder.issuing_chain()
    return (
        is_issued_by(own.certificate, chain[0])
        and own.certificate.not_valid_before_utc <= folder.now
        and own.expires >= min(folder.now + RENEW_WITHIN, Validity.of(chain).end)
        and set(own.hosts) >= set(hosts)
    )


def _validity(old: StoredCertificate | None, now: datetime) -> Validity:
    """A year from now, and the last year of the old certificate, in which the true time probably lies."""
    start, end = Validity.days(CERTIFICATE_DAYS, now)
    if old is None:
        return Validity(start, end)
    last_year = old.expires - timedelta(days=CERTIFICATE_DAYS) - CLOCK_SKEW
    return Validity(min(start, last_year), max(end, old.expires))


def _machine_name() -> tuple[str, ...]:
    try:
        return normal_hosts([socket.gethostname()])
    except ValueError:
        return ()
