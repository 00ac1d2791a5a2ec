"""`kraft-node run --restore`: checks a backup before a directory is touched, and fixes the restore point.

The file `restore.json` keeps the choice. So the same command line starts the node again, whatever time
'2h ago' means by then, and whether or not the backup still exists.
"""

import asyncio
import multiprocessing
import os
import re
import signal
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from kraft.credentials.private_files import replace_file
from kraft.process.clock import SystemClock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.cluster_memory import CLUSTER_PROPERTIES
from kraft.server.config import NodeConfig
from kraft.server.config.start import Start
from kraft.server.config.values import SecurityProtocol
from kraft.server.data_directories import FormatError
from kraft.server.object_store.opening import open_store, parse_url
from kraft.server.object_store.reading import list_catalogs
from kraft.server.object_store.restore_point import find_authority, open_point
from kraft.system import IS_LINUX, files, loops
from kraft.system.parent_exit import die_with_parent
from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import SECRETS_KEY, STORE_URL
from metadata.configs.restore_keys import (
    NEW_AUTHORITY,
    RESTORE_BROKERS,
    RESTORE_GRACE,
    RESTORE_POINT,
    RESTORE_URL,
    WITHOUT_SECRETS,
    WITHOUT_SECURITY,
)
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.backups.choice import choose_catalog, means_newest, number_in, time_of
from replication.backups.kept_points import find_kept, is_point_name
from replication.backups.names import CatalogName

CHOICE_FILE: Final = "restore.json"
OLD_POINT_MS: Final = 3_600_000
_AUTHORIZER: Final = "authorizer.class.name"


class _Choice(msgspec.Struct, frozen=True):
    """The URL and the text of `--at` at the first start, and the catalog for which they stood."""

    url: str
    at: str
    catalog: str
    warnings: tuple[str, ...] = ()


class _Checked(NamedTuple):
    """The result of the first start's check. `authority` is the certificate authority to keep, if any."""

    choice: _Choice
    authority: bytes | None


class RestoreStart:
    """The start of a node with `restore.url`. The constructor and all methods raise FormatError."""

    def __init__(self, start: Start) -> None:
        self._path = Path(start.directory, CHOICE_FILE)
        self._choice: _Choice | None = None
        used = next(filter(_has_data, (start.directory, *start.log_dirs)), None)
        if used is None and not start.has_membership:
            return
        try:
            self._choice = replace(msgspec.json.decode(self._path.read_bytes(), type=_Choice), warnings=())
        except OSError, msgspec.DecodeError:
            raise FormatError(
                f"{used or start.directory}: has data, and a restore needs empty directories. "
                "Choose another directory, or leave out --restore."
            ) from None

    def check(self, config: NodeConfig) -> _Choice:
        """Check the backup at the first start, and store the choice."""
        try:
            url = str(parse_url(str(config.settings[RESTORE_URL])))
            at = str(config.settings[RESTORE_POINT] or "")
            if (own := config.settings[STORE_URL]) and str(parse_url(str(own))) == url:
                raise FormatError(f"{STORE_URL}: is the backup itself. Give the new cluster another prefix.")
            if self._choice is None:
                self._choice, authority = _check_in_child(config, url, at)
                self._path.parent.mkdir(parents=True, exist_ok=True)
                # The stored choice skips this block at the next start, so the authority is stored first.
                if authority is not None:
                    _keep_authority(config, authority)
                replace_file(self._path, msgspec.json.encode(self._choice).decode() + "\n")
        except BucketError as error:
            raise FormatError(f"cannot restore: {str(error).rstrip('.')}.") from None
        except OSError as error:
            raise FormatError(f"{self._path.parent}: {error.strerror}") from None
        if (self._choice.url, self._choice.at) != (url, at):
            raise FormatError(
                f"{self._path.parent}: already contains a restore of "
                f"{self._choice.url}/{self._choice.catalog}. Another restore needs an empty directory."
            )
        return self._choice

    def applied_to(self, config: NodeConfig) -> NodeConfig:
        """The configuration with the chosen catalog."""
        choice = self.check(config)
        brokers = max(int(str(config.settings[RESTORE_BROKERS])), config.process.processes)
        static = {**config.static, RESTORE_POINT: choice.catalog, RESTORE_BROKERS: str(brokers)}
        return replace(config, static=static, warnings=(*config.warnings, *choice.warnings))


def _has_data(directory: str) -> bool:
    """Whether a node has run in the directory. `kraft-node format` alone leaves no data."""
    try:
        names = os.listdir(directory) if files.is_folder(directory) else []
    except OSError as error:
        raise FormatError(f"{directory}: {error.strerror}") from error
    return any(name == CLUSTER_PROPERTIES or re.fullmatch(".+-[0-9]+", name) for name in names)


def _keep_authority(config: NodeConfig, authority: bytes) -> None:
    from kraft.server.joining.secure_files import SecureFiles  # loads X.509, which only a secure node needs

    SecureFiles(config.metadata_dir).take_over_authority(authority)


def _check_in_child(config: NodeConfig, url: str, at: str) -> _Checked:
    """The store's library hangs in a process that is forked after its first request, as by `--processes`."""
    if not IS_LINUX:
        return loops.run(_check_backup(config, url, at))
    context: Any = multiprocessing.get_context("fork")  # mypy knows no forks on Windows
    ours, theirs = context.Pipe(duplex=False)
    child = context.Process(target=_answer, args=(theirs, os.getpid(), config, url, at), daemon=True)
    with ours:
        with theirs:
            child.start()
        try:
            answer: _Checked | str = ours.recv()
        except EOFError:
            answer = "the check of the backup has ended without a result"
        finally:
            child.kill()
            child.join()
    if isinstance(answer, str):
        raise BucketError(answer)
    return answer


def _answer(pipe: Connection, parent: int, config: NodeConfig, url: str, at: str) -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    die_with_parent(parent)
    try:
        pipe.send(asyncio.run(_check_backup(config, url, at)))
    except BucketError as error:
        pipe.send(str(error))


async def _check_backup(config: NodeConfig, url: str, at: str) -> _Checked:
    named = CatalogName.parse(at)
    number = number_in(at)
    is_time = named is None and number is None and not means_newest(at) and not is_point_name(at)
    at_ms = _time_ms(at) if is_time else None
    configuration = BrokerConfiguration(config.node_id, config.static, secrets=config.secrets)
    settings = configuration.store_settings(EMPTY_IMAGE)
    store = await open_store(url, settings)
    names = await list_catalogs(store, with_kept=True)
    if is_point_name(at):
        named = find_kept(url, names, at)
    name = named or choose_catalog(url, names, at_ms=at_ms, number=number)
    without_secrets = bool(config.settings[WITHOUT_SECRETS])
    point = await open_point(store, names, name, settings.get(SECRETS_KEY), without_secrets=without_secrets)
    bucket = point.newest.bucket
    if bucket.has_expired(str(name), name.number):
        raise BucketError(
            f"the restore point {name.number} has expired. Use --at {bucket.expired_below} or later"
        )
    if not config.settings[WITHOUT_SECURITY]:
        _check_security(config, point.image)
    warnings = list(_warnings(name))
    authority = None
    is_secure = config.is_member and config.requires_tls
    if is_secure and not config.settings[NEW_AUTHORITY]:
        if (key := settings.get(SECRETS_KEY)) and not without_secrets:
            authority = await find_authority(store, names, point.catalog, key)
        if authority is None:
            warnings.append(
                "the restore has no certificate authority from the backup, so each client needs the new "
                "certificates/ca.pem"
            )
    return _Checked(_Choice(url, at, str(name), tuple(warnings)), authority)


def _warnings(name: CatalogName) -> Iterator[str]:
    if not name.is_whole:
        yield f"the restore point {name.number} is partial, and may split transactions"
    if SystemClock().wall_ms() - name.time_ms > OLD_POINT_MS:
        yield (
            f"the restore point is from {time_of(name)}. Records that are older than their retention.ms are "
            f"kept for that long again, but at most for {RESTORE_GRACE}. Raise retention.ms to keep them"
        )


def _time_ms(text: str) -> int:
    from kraft.admin.operations.errors import OperationError
    from kraft.admin.operations.units import parse_time_ms

    try:
        return parse_time_ms(text, SystemClock().wall_ms())
    except OperationError:
        raise BucketError(
            f"--at {text!r} is neither a number nor a time like '2h ago' or 2025-01-31T14:30Z"
        ) from None


def _check_security(config: NodeConfig, old: MetadataImage) -> None:
    had = {listener.protocol for broker in old.brokers.values() for listener in broker.secured_listeners}
    has = [config.network.protocols[name] for name, _ in config.network.listeners]
    if config.requires_tls and not config.is_broker:  # the brokers that join get this protocol
        has.append(SecurityProtocol.SASL_SSL)
    had_logins = any("SASL" in name for name in had)
    had_tls = any("SSL" in name for name in had)
    lacks = {
        "logins": had_logins and not any(protocol.uses_sasl for protocol in has),
        "TLS": had_tls and not any(protocol.uses_tls for protocol in has),
        "ACLs": bool(old.acls) and not config.settings[_AUTHORIZER],
    }
    if missing := ", ".join(filter(lacks.get, lacks)):
        raise BucketError(
            f"this node lacks security settings that the backed-up cluster had: {missing}. "
            f"Add --secure or that cluster's settings, or set {WITHOUT_SECURITY}=true"
        )
