"""The current TLS contexts of all listeners of a node. They follow the files and the dynamic configs."""

import asyncio
import hashlib
import ssl
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

import msgspec

from kraft.process.events import Events
from kraft.server.config import NodeConfig, SecurityProtocol
from kraft.server.security.tls.chains import problem_with_chain
from kraft.server.security.tls.clients import RefusedClientError
from kraft.server.security.tls.hosts import is_for_host
from kraft.server.security.tls.settings import TlsError, TlsSettings

if TYPE_CHECKING:
    from kraft.server.security.tls.contexts import CertificateInUse, ListenerTls

WATCH_INTERVAL: Final = 1.0
"""Seconds between two readings of the files. A change counts when two readings agree."""

_HOST_CHECK: Final = "ssl.endpoint.identification.algorithm"
_EVENTS = Events("tls")


class _Watched(msgspec.Struct):
    """A listener's wanted settings, and the contexts in use. A version stands for the files' content."""

    settings: TlsSettings
    current: ListenerTls
    handled: str
    """The version that was last loaded or refused."""
    seen: str
    retry_at: datetime | None = None
    """The time from which a refused certificate is valid."""


def _log_warning(reason: str) -> None:
    _EVENTS.warning("config.warning", reason=reason)


class NodeTls:
    """Loads the stores of each TLS listener in `config`. The constructor raises TlsError."""

    def __init__(self, config: NodeConfig, warn: Callable[[str], None] = _log_warning) -> None:
        network = config.network
        self._warn = warn
        self._hosts = {name: address.host for name, address in network.advertised_listeners}
        secrets = {name: secret.reveal().decode() for name, secret in config.secrets.items()}
        self._static = {**config.static, **secrets}
        self._has_open_links = config.cluster.is_open
        self._has_open_pages = not config.needs_login
        self.is_required = config.requires_tls
        """Whether every listener must have TLS."""
        self._listeners: dict[str, _Watched] = {}
        self._has_listeners = asyncio.Event()
        """Set with the first TLS listener. Until then, a node is not woken to look at files."""
        self.of_file = {
            name: protocol for name, protocol in config.network.protocols.items() if protocol.uses_tls
        }
        """The protocols of the TLS listeners in the node's file."""
        for name, protocol in self.of_file.items():
            watched = _first_load(self.settings(name, protocol, {}))
            self._listeners[name] = watched
            self._has_listeners.set()
            self._warn_of(watched.current, self._static)
        # At the start, a handshake of the node with itself tries the certificate of node.listener.
        self._hosts[network.node_listener_name] = network.advertised_node_listener.host

    def settings(self, listener: str, protocol: SecurityProtocol, dynamic: Mapping[str, str]) -> TlsSettings:
        """A listener's settings under the broker's dynamic config. Only prefixed keys are dynamic."""
        prefixed = {name: text for name, text in dynamic.items() if name.startswith("listener.name.")}
        return TlsSettings(listener, protocol, self._static | prefixed)

    def current(self, listener: str) -> ListenerTls | None:
        """The listener's contexts, rules and certificates, or None if the listener has no TLS."""
        watched = self._listeners.get(listener)
        return None if watched is None else watched.current

    def requires_certificate(self, listener: str) -> bool:
        """Whether the listener serves only clients with a certificate."""
        watched = self._listeners.get(listener)
        return watched is not None and watched.settings["ssl.client.auth"].lower() == "required"

    def asking_for_certificates(self) -> list[str]:
        """The listeners that require or request a client's certificate."""
        modes = (
            (name, listener.settings["ssl.client.auth"].lower()) for name, listener in self._listeners.items()
        )
        return [name for name, mode in modes if mode in {"required", "requested"}]

    def trust_alike(self, first: str, second: str) -> bool:
        """Whether two TLS listeners use the same trust store."""
        one, other = (self._listeners[name].current.settings for name in (first, second))
        return all(
            one[key] == other[key] for key in ("ssl.truststore.location", "ssl.truststore.certificates")
        )

    def serving(self, listener: str) -> ListenerTls:
        """As `current`, for a new client. Raises RefusedClientError if less would be checked than is set."""
        watched = self._listeners.get(listener)
        if watched is None:
            raise RefusedClientError("the listener has been removed")
        current = watched.current
        wanted, in_use = (loaded.settings["ssl.client.auth"].lower() for loaded in (watched, current))
        if wanted == "required" and in_use != "required":
            raise RefusedClientError(
                "client certificates are required, and the listener's stores are not loaded"
            )
        return current

    def certificates(self) -> list[CertificateInUse]:
        """The certificates of all key stores and trust stores in use."""
        return [
            certificate
            for watched in self._listeners.values()
            for certificate in watched.current.certificates
        ]

    def out_of_date(self) -> set[str]:
        """The listeners whose own certificate is not valid now, so that callers refuse them."""
        now = datetime.now(UTC)
        owns = (listener.current.certificates[0] for listener in self._listeners.values())
        return {own.listener for own in owns if not own.not_before <= now <= own.not_after}

    def check_node_is_secured(self, settings: TlsSettings) -> None:
        """Raise TlsError if node.listener would be a way around a listener with these dynamic settings."""
        if self._has_open_links:
            raise TlsError(
                "anybody can impersonate a node. Set cluster.secret and restart, before adding TLS."
            )
        if self._has_open_pages and settings["ssl.client.auth"].lower() in {"required", "requested"}:
            reason = (
                "/status and the console would stay open to all. "
                "Put the setting in the configuration file, and restart"
            )
            raise settings.error("ssl.client.auth", reason)

    async def add(self, settings: TlsSettings) -> None:
        """Load the stores of a listener that a dynamic config adds. Raises TlsError."""
        if settings.listener in self._listeners:
            raise TlsError(f"{settings.listener} is the name of node.listener. Choose another name.")
        self.check_node_is_secured(settings)
        watched = await asyncio.to_thread(_first_load, settings)
        self._listeners[settings.listener] = watched
        self._has_listeners.set()
        self._warn_of(watched.current, {})

    async def configure(self, dynamic: Mapping[str, str]) -> None:
        """Apply the broker's dynamic config. A listener keeps its contexts while its settings are wrong."""
        for name, watched in tuple(self._listeners.items()):
            settings = self.settings(name, watched.settings.protocol, dynamic)
            if settings != watched.settings:
                watched.settings = settings
                watched.handled = ""
                await self._reload(watched, settled=True)

    def forget(self, listener: str) -> None:
        """Drop the contexts of a removed listener."""
        self._listeners.pop(listener, None)

    async def watch(self) -> None:
        """Load changed files, until cancelled."""
        await self._has_listeners.wait()
        while True:
            await asyncio.sleep(WATCH_INTERVAL)
            await self.check_files()

    async def check_files(self) -> None:
        """Read the files of all listeners once. Wrong files are logged once, and change nothing."""
        for watched in tuple(self._listeners.values()):
            if watched.retry_at is not None and watched.retry_at <= datetime.now(UTC):
                watched.retry_at = None
                watched.handled = ""
            if watched.settings.paths or not watched.handled:
                await self._reload(watched, settled=False)

    async def _reload(self, watched: _Watched, *, settled: bool) -> None:
        from kraft.server.security.tls.contexts import load

        settings = watched.settings
        version, files = await asyncio.to_thread(_read, settings)
        settled = settled or version == watched.seen
        watched.seen = version
        if version == watched.handled or not settled or settings is not watched.settings:
            return
        watched.handled = version
        watched.retry_at = None
        try:
            if isinstance(files, TlsError):
                raise files
            loaded = await asyncio.to_thread(load, settings, files)
            own = loaded.certificates[0]
            watched.retry_at = own.not_before if own.not_before > datetime.now(UTC) else None
            check_validity(loaded, watched.current)
        except TlsError as error:
            _EVENTS.warning("tls.reload_failed", listener=settings.listener, reason=str(error))
            return
        if settings is watched.settings:
            watched.current = loaded
            _EVENTS.info(
                "tls.reloaded",
                listener=settings.listener,
                subject=own.subject,
                expires=own.not_after.isoformat(),
            )
            self._warn_of_missing_host(loaded)

    def _warn_of(self, loaded: ListenerTls, given: Mapping[str, str]) -> None:
        for weakness in _weak_settings(loaded, given):
            self._warn(str(weakness))
        if problem := problem_with_chain(loaded):
            self._warn(problem)
        self._warn_of_missing_host(loaded)

    def _warn_of_missing_host(self, loaded: ListenerTls) -> None:
        own = loaded.certificates[0]
        host = self._hosts.get(own.listener)
        if host and loaded.client.check_hostname and not is_for_host(host, own.subject, own.hosts):
            names = ", ".join(sorted(own.hosts)) or own.subject
            self._warn(
                f"listener {own.listener}: the certificate is for {names}, "
                f"so callers refuse it at the advertised host {host}. Use a certificate that lists {host}."
            )


def check_validity(loaded: ListenerTls, before: ListenerTls | None) -> None:
    """Raise TlsError if the listener's own certificate is new, and not valid now."""
    own = loaded.certificates[0]
    is_new = before is None or own != before.certificates[0]
    if is_new and not own.not_before <= datetime.now(UTC) <= own.not_after:
        raise TlsError(
            f"listener {own.listener}: the certificate is valid only from {own.not_before:%Y-%m-%d %H:%M} "
            f"to {own.not_after:%Y-%m-%d %H:%M} UTC. Check the certificate and the clock."
        )


def _read(settings: TlsSettings) -> tuple[str, dict[str, bytes] | TlsError]:
    """The version of the listener's files, and their content or the reason why they cannot be read."""
    from kraft.server.security.tls.contexts import read_files

    try:
        files = read_files(settings)
    except TlsError as error:
        return str(error), error
    return "sha256:" + ",".join(hashlib.sha256(content).hexdigest() for content in files.values()), files


def _first_load(settings: TlsSettings) -> _Watched:
    from kraft.server.security.tls.contexts import load

    version, files = _read(settings)
    if isinstance(files, TlsError):
        raise files
    return _Watched(settings, load(settings, files), version, version)


def _weak_settings(loaded: ListenerTls, given: Mapping[str, str]) -> list[TlsError]:
    settings = loaded.settings
    reasons = []
    asks_clients = loaded.server.verify_mode is not ssl.CERT_NONE
    if asks_clients and not (settings["ssl.truststore.location"] or settings["ssl.truststore.certificates"]):
        reason = "any certificate of a public authority is accepted. Set ssl.truststore.location"
        reasons.append(settings.error("ssl.client.auth", reason))
    shared = given.get("ssl.client.auth", "").strip().lower()
    if settings.protocol.uses_sasl and shared in {"required", "requested"} and not asks_clients:
        reason = (
            f"SASL_SSL asks for certificates only with the prefix listener.name.{settings.listener.lower()}"
        )
        reasons.append(settings.error("ssl.client.auth", reason))
    if settings[_HOST_CHECK].lower() not in {"", "https"}:
        reason = (
            "only an empty value turns the check of host names off. Write https, or leave the value empty"
        )
        reasons.append(settings.error(_HOST_CHECK, reason))
    try:
        check_validity(loaded, None)
    except TlsError as error:
        reasons.append(error)
    return reasons
