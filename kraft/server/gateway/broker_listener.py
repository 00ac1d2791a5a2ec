"""Chooses the brokers' listener for a node's console, and the certificates that the console trusts."""

import ssl
from collections.abc import Mapping
from typing import Final

from kraft.admin.console.guard import ApiError
from kraft.admin.console.handover import BrokerListener
from kraft.client.errors import SettingsError
from kraft.server.config import NodeConfig, SecurityProtocol
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsSettings

_TRUST_FILE: Final = "ssl.truststore.location"


class ListenerChoice:
    """Knows a listener's protocol from the metadata, and its TLS settings from the node's own keys."""

    def __init__(self, config: NodeConfig, tls: NodeTls) -> None:
        self._config = config
        self._tls = tls
        self._usual = str(config.settings["inter.broker.listener.name"] or "").upper()

    def choose(self, protocols: Mapping[str, str]) -> BrokerListener:
        """The listener for the console, among the brokers' `protocols`. Raises ApiError if none will do.

        The console never shows the node's certificate, because each user would then act as the node.
        """
        ordered = sorted(protocols.items(), key=lambda listener: listener[0] != self._usual)
        usable = [offered for name, protocol in ordered if (offered := self._usable(name, protocol))]
        # A controller's own file may say nothing of the brokers' logins.
        has_sasl = any(SecurityProtocol[protocol].uses_sasl for protocol in protocols.values())
        if usable and not (self._config.needs_login or has_sasl):
            return usable[0]
        if with_login := [listener for listener in usable if listener.has_login]:
            return min(with_login, key=lambda listener: not listener.has_tls)
        reason = "the console needs a login, but no listener of the brokers accepts a password or token alone"
        advice = "Add a listener with SASL, or run `kraft console` with your own certificate."
        raise ApiError(403, "denied", reason, advice)

    def _settings(self, listener: BrokerListener) -> TlsSettings:
        own = self._tls.current(listener.name)
        return (
            own.settings
            if own
            else self._tls.settings(listener.name, SecurityProtocol[listener.protocol], {})
        )

    def _usable(self, name: str, protocol: str) -> BrokerListener | None:
        listener = BrokerListener(name, protocol)
        if not listener.has_tls:
            return listener
        settings = self._settings(listener)
        if settings["ssl.client.auth"].lower() == "required":
            return None
        return BrokerListener(
            name,
            protocol,
            checks_hostname=bool(settings["ssl.endpoint.identification.algorithm"]),
            trusts_system=not (settings[_TRUST_FILE] or settings["ssl.truststore.certificates"]),
        )

    def trusted(self, listener: BrokerListener) -> list[str]:
        """The listener's trust store and this node's own chain for the listener, as PEM. Raises ApiError."""
        if (own := self._tls.current(listener.name)) is not None:
            return [ssl.DER_cert_to_PEM_cert(certificate.der) for certificate in own.certificates]
        if not listener.has_tls:
            return []
        from kraft.client.security.stores import pem_blocks
        from kraft.client.security.tls import read_trust_store

        # A controller does not have the listener, and so has not loaded its trust store.
        settings = self._settings(listener)
        text = settings["ssl.truststore.certificates"]
        try:
            if settings[_TRUST_FILE]:
                text = read_trust_store(settings[_TRUST_FILE], settings["ssl.truststore.password"] or None)
        except SettingsError as error:
            raise ApiError(503, "unavailable", str(error).rstrip("."), f"Correct {_TRUST_FILE}.") from None
        certificates = [block for block in pem_blocks(text) if block.startswith("-----BEGIN CERTIFICATE-")]
        if listener.trusts_system and (links := self._tls.current(self._config.network.node_listener_name)):
            certificates += (ssl.DER_cert_to_PEM_cert(certificate.der) for certificate in links.certificates)
        return certificates
