"""Formats data directories at the first start, and rejects directories of other nodes or clusters.

Each directory's `meta.properties` (Kafka's format, version 1) holds the cluster, node and directory ids.
`.lock` prevents two processes from using the same directory.

Without a configured cluster id, all nodes derive the same id from their shared secret. Once a directory
stores a cluster id, that id is used.

A node starts without a failed log directory if its other directories have the level for that.
"""

import base64
import hashlib
import os
import re
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import lru_cache

import msgspec

from kraft.credentials.initial_users import INITIAL_USERS, parse_initial_users
from kraft.server.config import NodeConfig, Secret
from kraft.server.config.start import MEMBERSHIP_FILE, identity_exists
from kraft.server.config.taken_over import OWN_FOLDER
from kraft.system import files, modes
from logstore.checkpoints import (
    META_PROPERTIES,
    MetaProperties,
    MetaPropertiesError,
    read_meta_properties,
    write_meta_properties,
)
from logstore.disk.failures import is_disk_failure
from logstore.disk.storage import Storage, StorageError
from metadata.calls import COPIED
from metadata.levels import NEWEST_LEVEL, Level, too_new
from metadata.records import ScramMechanism, UserScramCredentialRecord

LOCK_FILE = ".lock"
SECURE_MARKS = ("certificates/ca.pem", "certificates/nodes/node.pem")
"""The files that `--secure` leaves in the metadata directory of each node."""
SECURE_FILE = "secure"
"""A secure node writes this file at its start, since 0.6.0. No configured node has that file."""
BARRED_FILE = "barred"
"""In the metadata directory of a reverted or cloned node, with the reason why the node must not start."""
_BASE64_UUID = re.compile(r"[\w-]{22}(==)?", re.ASCII)


class FormatError(Exception):
    """A data directory is unusable. The one-line message gives the directory and the reason."""


class DirectoryIds(msgspec.Struct, frozen=True):
    """The cluster id, and each directory's id by path. `unusable` has each failed directory's reason."""

    cluster_id: str
    directory_ids: Mapping[str, str]
    unusable: Mapping[str, str] = msgspec.field(default_factory=dict)
    may_go_offline: bool = False
    """Whether the cluster's level allows offline log directories, as far as the directories show."""
    has_level: bool = False
    """Whether a directory is marked with a level, which a node learns only from its cluster."""

    def uuids(self, directories: Sequence[str]) -> tuple[uuid.UUID, ...]:
        """The ids of these directories as UUIDs; zero for an unusable directory."""
        return tuple(
            uuid.UUID(int=0) if directory in self.unusable else _uuid(self.directory_ids[directory])
            for directory in directories
        )


def directories_of(config: NodeConfig) -> tuple[str, ...]:
    """Every data directory of a node, each once."""
    shared = os.path.realpath(config.metadata_dir) in map(os.path.realpath, config.log_dirs)
    return config.log_dirs if shared else (*config.log_dirs, config.metadata_dir)


def spare_directories(config: NodeConfig) -> tuple[str, ...]:
    """The log directories that a node can do without: all that do not hold the metadata log."""
    vital = os.path.realpath(config.metadata_dir)
    return tuple(directory for directory in config.log_dirs if os.path.realpath(directory) != vital)


@contextmanager
def _unless_spare(directory: str, spare: Collection[str], failures: dict[str, FormatError]) -> Iterator[None]:
    """Add the failure of a spare directory's disk to `failures`, instead of raising it."""
    try:
        yield
    except FormatError as error:
        if directory not in spare or not is_disk_failure(error.__cause__):
            raise
        failures[directory] = error


def claim_directories(
    storage: Storage, config: NodeConfig, unlocked: Mapping[str, FormatError] | None = None
) -> DirectoryIds:
    """Check the node's directories, and format new directories. `unlocked` comes from `locked_directories`.

    Raises FormatError for a directory of another node or cluster, and leaves it unchanged.
    """
    _check_not_barred(storage, config)
    check_stays_secure(config)
    spare = spare_directories(config)
    failures = dict(unlocked or {})
    found: dict[str, MetaProperties | None] = {}
    for directory in directories_of(config):
        if directory not in failures:
            with _unless_spare(directory, spare, failures):
                found[directory] = _read(storage, directory)
    cluster_id = _cluster_id(config, found)
    may_go_offline = any(meta and meta.level >= Level.SELF_MANAGEMENT for meta in found.values())
    ids = {directory: meta.directory_id for directory, meta in found.items() if meta is not None}
    if may_go_offline or not failures:
        for directory in found:
            if directory not in ids:
                with _unless_spare(directory, spare if may_go_offline else (), failures):
                    ids[directory] = _format(storage, directory, cluster_id, config.node_id)
    if failures and not (may_go_offline and any(directory in ids for directory in config.log_dirs)):
        raise next(iter(failures.values()))
    unusable = {directory: str(error) for directory, error in failures.items()}
    has_level = any(meta and meta.level for meta in found.values())
    return DirectoryIds(cluster_id, ids, unusable, may_go_offline, has_level)


def check_stays_secure(config: NodeConfig, *, is_first_start: bool = False) -> None:
    """Raise FormatError if a node without logins would serve the data of a node from `--secure`.

    A configured node with TLS may have the `SECURE_MARKS` as files of its own. So without `SECURE_FILE`, TLS
    is enough, except for a member's first start.
    """
    marks = (f"{config.metadata_dir}/{mark}" for mark in SECURE_MARKS)
    uses_tls = not is_first_start and any(protocol.uses_tls for protocol in config.network.protocols.values())
    # A plain node beside a membership goes on after an `--init --secure` that has never served.
    if config.needs_login or identity_exists(f"{config.metadata_dir}/{MEMBERSHIP_FILE}"):
        return
    try:
        has_marks = not uses_tls and all(map(files.exists, marks))
        was_secure = has_marks or files.exists(f"{config.metadata_dir}/{SECURE_FILE}")
    except OSError as error:
        raise FormatError(f"{error.filename}: {error.strerror}") from error
    if was_secure:
        raise FormatError(
            f"{config.metadata_dir}: has the data of a secure cluster, and this node would serve it without "
            "authentication. Start it with --join and a current token, or with --init --secure if it is the "
            "only node."
        )


def keep_private(directory: str, prefix: str) -> None:
    """Give the mode 700 to the folders of `directory` that begin with `prefix` and are open to all accounts.

    A folder that only its group may enter stays so.
    """
    with suppress(OSError), os.scandir(directory) as entries:  # only the owner may change a mode
        for entry in entries:
            if entry.name.startswith(prefix) and entry.is_dir() and entry.stat().st_mode & 0o007:
                os.chmod(entry.path, modes.under_rule(0o700))


def bar_directories(storage: Storage, config: NodeConfig, reason: str) -> FormatError:
    """Keep the node from starting again, since a supervisor would start it. Returns the error to raise."""
    with suppress(StorageError):  # the next start then finds the reason anew
        storage.write_text_atomically(f"{config.metadata_dir}/{BARRED_FILE}", reason + "\n")
    return _barred(config, reason)


def _check_not_barred(storage: Storage, config: NodeConfig) -> None:
    path = f"{config.metadata_dir}/{BARRED_FILE}"
    try:
        reason = storage.read_text(path) if storage.exists(path) else None
    except StorageError as error:
        raise FormatError(str(error)) from error
    if reason is not None:
        raise _barred(config, reason.strip())


def _barred(config: NodeConfig, reason: str) -> FormatError:
    start = " with --join and a current token" if config.is_member else " with empty directories"
    rivals = "that node" if reason.startswith(COPIED) else "all other nodes permanently"
    return FormatError(
        f"{reason}. Move {' and '.join(directories_of(config))} away, and start the node{start}. "
        f"If the cluster should continue from these files instead, stop {rivals}, and remove "
        f"{config.metadata_dir}/{BARRED_FILE}."
    )


def _cluster_id(config: NodeConfig, found: Mapping[str, MetaProperties | None]) -> str:
    """The id of the node's cluster. Raises FormatError for a directory that the node may not use."""
    cluster_id = config.cluster.cluster_id
    for directory, meta in found.items():
        if meta is None:
            continue
        if meta.level > NEWEST_LEVEL:
            raise FormatError(f"{directory}: has data of {too_new(meta.level)}.")
        if meta.node_id != config.node_id:
            raise FormatError(
                f"{directory}: belongs to node {meta.node_id}, this is node {config.node_id}. "
                "Correct node.id, or choose another directory."
            )
        if cluster_id is not None and not is_same_cluster(meta.cluster_id, cluster_id):
            raise FormatError(
                f"{directory}: belongs to cluster {meta.cluster_id}, not to {cluster_id}. "
                "Correct cluster.id, or choose another directory."
            )
        cluster_id = meta.cluster_id
    return derived_cluster_id(config.cluster.seed) if cluster_id is None else cluster_id


def is_same_cluster(one: str, other: str) -> bool:
    """Whether two texts spell one cluster id.

    Up to 3.6, Kafka decodes the given text as a UUID, and stores that UUID's usual spelling: `…Qk` and
    `…Qg==` become `…Qg`. Releases up to 0.20.0 have stored the backslashes of Java's escapes with the id.
    """
    return _spelled_id(one) == _spelled_id(other)


def _spelled_id(text: str) -> str:
    text = text.replace("\\", "")
    return id_text(_uuid(text).bytes) if _BASE64_UUID.fullmatch(text) else text


def initial_records(storage: Storage, config: NodeConfig) -> tuple[UserScramCredentialRecord, ...]:
    """The users that `kraft-node format` has stored. Raises FormatError and StorageError."""
    path = f"{config.metadata_dir}/{INITIAL_USERS}"
    text = storage.read_text(path)
    try:
        users = [] if text is None else parse_initial_users(text)
    except ValueError as error:
        raise FormatError(
            f"{path}: is damaged: {error}. Remove the file if the cluster has run before."
        ) from None
    return tuple(
        UserScramCredentialRecord(
            user.name,
            ScramMechanism.of(user.mechanism),
            user.salt,
            user.stored_key,
            user.server_key,
            user.iterations,
        )
        for user in users
    )


@contextmanager
def deriving_cluster_id(config: NodeConfig) -> Iterator[None]:
    """Derive the cluster id on a thread during this context, for `claim_directories` at a first start."""
    is_formatted = any(
        identity_exists(f"{directory}/{META_PROPERTIES}") for directory in directories_of(config)
    )
    with ThreadPoolExecutor(1) as thread:
        if config.cluster.cluster_id is None and not is_formatted:
            thread.submit(derived_cluster_id, config.cluster.seed)
        yield


def derived_cluster_id(secret: Secret) -> str:
    """Derive a cluster id from the secret, in Kafka's form (22 characters of URL-safe base64).

    The id is public, so a slow password hash protects the secret.
    """
    return id_text(_slow_hash(secret.reveal()))


@lru_cache(1)
def _slow_hash(secret: bytes) -> bytes:
    return hashlib.scrypt(secret, salt=b"kraft cluster.id", n=1 << 14, r=8, p=1, dklen=16)


def id_text(id_bytes: bytes) -> str:
    """Format a 16-byte id as Kafka does."""
    return base64.urlsafe_b64encode(id_bytes).decode().rstrip("=")


def _uuid(text: str) -> uuid.UUID:
    """The inverse of `id_text`. Also maps a hand-written id to a UUID."""
    try:
        return uuid.UUID(bytes=base64.urlsafe_b64decode(text + "=="))
    except ValueError:
        return uuid.uuid5(uuid.NAMESPACE_OID, text)


def _read(storage: Storage, directory: str) -> MetaProperties | None:
    try:
        storage.make_directory(directory)
        if storage.exists(own := f"{directory}/{OWN_FOLDER}"):  # the configuration would name that folder
            raise FormatError(f"{own}: has the node's data, but could not be read. Check the disk.")
        return read_meta_properties(storage, directory)
    except StorageError as error:
        raise FormatError(str(error)) from error
    except MetaPropertiesError as error:
        raise FormatError(f"{directory}/{META_PROPERTIES}: {error}") from error


def _format(storage: Storage, directory: str, cluster_id: str, node_id: int) -> str:
    directory_id = id_text(uuid.uuid4().bytes)
    try:
        write_meta_properties(storage, directory, MetaProperties(node_id, cluster_id, directory_id))
    except StorageError as error:
        raise FormatError(str(error)) from error
    return directory_id


@contextmanager
def locked_directories(
    directories: Sequence[str], spare: Collection[str] = ()
) -> Iterator[dict[str, FormatError]]:
    """Lock every directory exclusively, creating missing directories. Yields the failed `spare` directories.

    Raises FormatError if a directory is locked, or is not writable and not spare. The system releases the
    locks on any process exit.
    """
    named: dict[str, str] = {}
    for directory in directories:
        if (first := named.setdefault(os.path.realpath(directory), directory)) != directory:
            raise FormatError(f"{directory}: is the same directory as {first}. List it once in log.dirs.")
    descriptors: list[int] = []
    failures: dict[str, FormatError] = {}
    try:
        for directory in directories:
            with _unless_spare(directory, spare, failures):
                _lock(directory, descriptors)
        yield failures
    finally:
        for descriptor in descriptors:
            os.close(descriptor)


def _lock(directory: str, descriptors: list[int]) -> None:
    try:
        os.makedirs(directory, modes.DATA_FOLDER, exist_ok=True)
        descriptors.append(os.open(f"{directory}/{LOCK_FILE}", os.O_CREAT | os.O_RDWR, 0o666))
        files.lock(descriptors[-1], wait=False)
    except BlockingIOError:
        raise FormatError(
            f"{directory}: is in use by another process. Stop that node, or choose another directory."
        ) from None
    except OSError as error:
        raise FormatError(f"{directory}: {error.strerror}") from error
