"""Reads the settings for logins.

As in Kafka, `listener.name.<listener>.<mechanism>.<key>` wins over `listener.name.<listener>.<key>`, and
that over `<key>`.
"""

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from kraft.client.security.jaas import LoginModule, parse_modules, parse_sections
from kraft.server.config.files import read_text
from kraft.server.config.model import NetworkConfig
from kraft.server.config.reader import SettingsReader
from kraft.server.config.sasl_model import (
    GSSAPI,
    MECHANISMS,
    OAUTHBEARER,
    PLAIN,
    UNSIGNED_VALIDATOR,
    KerberosConfig,
    KeySource,
    ListenerSasl,
    OAuthConfig,
    SaslConfig,
    UnsignedTokens,
)
from kraft.server.config.setting import ConfigError
from kraft.server.config.values import Address, Secret
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.keys import BROKER_KEYS, ConfigValue
from metadata.configs.registry_keys import REGISTRY_USERS
from metadata.configs.sasl_keys import JAAS_FILE
from metadata.configs.types import checked_value

_ENABLED: Final = "sasl.enabled.mechanisms"
_JAAS: Final = "sasl.jaas.config"
_KEYS_URL: Final = "sasl.oauthbearer.jwks.endpoint.url"
_HANDLER: Final = "sasl.server.callback.handler.class"
_SERVICE: Final = "sasl.kerberos.service.name"
_DELAY: Final = "connection.failed.authentication.delay.ms"
_CHOICES: Final = f"Use {', '.join(MECHANISMS[:-1])} or {MECHANISMS[-1]}"

_KAFKA: Final = "org.apache.kafka.common.security."
_MODULES: Final = {
    "PLAIN": "PlainLoginModule",
    "SCRAM": "ScramLoginModule",
    OAUTHBEARER: "OAuthBearerLoginModule",
    GSSAPI: "Krb5LoginModule",
}
_HANDLERS: Final = {
    "PLAIN": ("plain.internals.PlainServerCallbackHandler",),
    "SCRAM": ("scram.internals.ScramServerCallbackHandler",),
    OAUTHBEARER: (
        "oauthbearer.OAuthBearerValidatorCallbackHandler",
        "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    ),
    GSSAPI: ("authenticator.SaslServerCallbackHandler",),
}
_VALIDATORS: Final = ("oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator")
_ONCE_WITHOUT_EFFECT: Final = (
    _DELAY,
    "delegation.token.expiry.check.interval.ms",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
)

type _Report = Callable[[str, str], None]
"""Refuses a key for a reason, or warns of it."""


def drop_invalid_tunings(reader: SettingsReader) -> None:
    """Warn of invalid values in the keys that 0.2.0 ignored, so that its files still start a node."""
    for name in _ONCE_WITHOUT_EFFECT:
        parse = partial(checked_value, BROKER_KEYS[name])
        try:
            if name in reader.unread:
                parse(reader.unread[name].text)
        except ValueError:
            reader.take_or_warn(name, parse)


def read_sasl(
    reader: SettingsReader, values: Mapping[str, ConfigValue], network: NetworkConfig
) -> SaslConfig:
    """Read the logins of all listeners. `values` has the parsed keys."""
    protocols = {name: network.protocols[name] for name, _ in network.listeners}
    listeners = {
        name: _ListenerKeys(reader, values, name).for_clients(
            is_encrypted=protocols[name].uses_tls, is_local=address.is_loopback
        )
        for name, address in network.listeners
        if protocols[name].uses_sasl
    }
    own = _ListenerKeys(reader, values, network.node_listener_name)
    if protocols and not listeners:
        _warn_of_unused(reader, values, network.node_listener_name)
    elif values.get(_JAAS):
        reader.warn(_JAAS, f"ignored, as in Kafka. Use the setting listener.name.<listener>.plain.{_JAAS}")
    token_key = values.get("delegation.token.secret.key")
    return SaslConfig(
        listeners,
        own.for_http(is_alone=not listeners),
        own.number(_DELAY) / 1000,
        Secret(str(token_key)) if token_key else None,
        _registry_users(reader, values.get(REGISTRY_USERS)),
    )


def _registry_users(reader: SettingsReader, entry: ConfigValue) -> dict[str, Secret] | None:
    if entry is None:
        return None
    try:
        return _users_in(parse_modules(str(entry)))
    except ValueError as error:
        reader.refuse(REGISTRY_USERS, f'{error} of the value. Write: PlainLoginModule required user_ann="…";')
        return {}


def _users_in(modules: list[LoginModule]) -> dict[str, Secret]:
    return {
        option.removeprefix("user_"): Secret(password)
        for module in reversed(modules)
        if module.name == _MODULES[PLAIN]
        for option, password in module.options.items()
        if option.startswith("user_")
    }


def _warn_of_unused(reader: SettingsReader, values: Mapping[str, ConfigValue], node_listener: str) -> None:
    for name, value in values.items():
        asks = name.endswith((_ENABLED, _JAAS)) and value and value != BROKER_KEYS[_ENABLED].default
        if asks and not name.startswith(listener_key_name(node_listener, "")):
            reader.warn(
                name, "no listener has SASL, so clients do not log in. Give one the protocol SASL_SSL"
            )


class _ListenerKeys:
    """Reads the keys of one listener."""

    def __init__(self, reader: SettingsReader, values: Mapping[str, ConfigValue], listener: str) -> None:
        self._reader = reader
        self._values = values
        self._listener = listener

    def for_clients(self, *, is_encrypted: bool, is_local: bool) -> ListenerSasl:
        mechanisms = self._mechanisms()
        kerberos = self._kerberos(is_alone=len(mechanisms) == 1) if GSSAPI in mechanisms else None
        if kerberos is None:
            mechanisms = [mechanism for mechanism in mechanisms if mechanism != GSSAPI]
        is_unsigned = OAUTHBEARER in mechanisms and self._value(_HANDLER, OAUTHBEARER) == UNSIGNED_VALIDATOR
        for mechanism in mechanisms:
            if mechanism == OAUTHBEARER and is_unsigned:
                continue
            self._check_class(_HANDLER, mechanism, _HANDLERS[_family(mechanism)])
            if _family(mechanism) == "SCRAM":
                self._own_modules(mechanism, self._reader.refuse)
            if mechanism in {PLAIN, OAUTHBEARER} and not is_encrypted:
                self._reader.warn(
                    self._name(_ENABLED),
                    f"{mechanism} without TLS exposes {'passwords' if mechanism == PLAIN else 'tokens'} to "
                    f"the network. Give listener {self._listener} the protocol SASL_SSL",
                )
        return ListenerSasl(
            mechanisms={
                mechanism: max(0, self.number("connections.max.reauth.ms", mechanism))
                for mechanism in mechanisms
            },
            plain_users=self._plain_users() if PLAIN in mechanisms else {},
            oauth=self._oauth() if OAUTHBEARER in mechanisms and not is_unsigned else None,
            max_frame=self.number("sasl.server.max.receive.size"),
            timeout=self.number("sasl.server.login.timeout.ms") / 1000,
            kerberos=kerberos,
            unsigned=self._unsigned_tokens(is_local=is_local) if is_unsigned else None,
        )

    def for_http(self, *, is_alone: bool) -> ListenerSasl:
        """The node listener's own logins. Keys without a prefix count if no SASL listener reads them."""
        has_file = is_alone and PLAIN in self._items(_ENABLED) and self._value(JAAS_FILE)
        has_plain = has_file or self._values.get(self._prefixed(_JAAS, PLAIN))
        url = self._name(_KEYS_URL, OAUTHBEARER)
        has_oauth = self._values.get(url) and (is_alone or url != _KEYS_URL)
        return ListenerSasl(
            plain_users=self._plain_users() if has_plain else {}, oauth=self._oauth() if has_oauth else None
        )

    def _mechanisms(self) -> list[str]:
        key = self._name(_ENABLED)
        asked = self._items(_ENABLED)
        served = [mechanism for mechanism in dict.fromkeys(asked) if mechanism in MECHANISMS]
        # As in Kafka, a name that no client can use does no harm beside a mechanism that works.
        report = self._reader.warn if served else self._reader.refuse
        for mechanism in asked:
            if mechanism not in MECHANISMS:
                report(key, f"{mechanism} is not a SASL mechanism. {_CHOICES}")
        if not asked and self._reader.valid(key):
            self._reader.refuse(key, f"listener {self._listener} needs a mechanism. {_CHOICES}")
        return served

    def _kerberos(self, *, is_alone: bool) -> KerberosConfig | None:
        """The settings of GSSAPI, if complete. Beside other mechanisms, a lack is only a warning."""
        from kraft.client.security import gss

        report = self._reader.refuse if is_alone else self._reader.warn
        source, modules = self._modules(GSSAPI, report)
        options = next((module.options for module in modules if module.name == _MODULES[GSSAPI]), {})
        keytab = options.get("keyTab")
        principal = options.get("principal")
        if not self._reader.valid(source):
            return None
        if not keytab or not principal:
            report(
                self._name(_ENABLED),
                f"listener {self._listener} has no keytab for Kerberos (GSSAPI). Set "
                f'{self._prefixed(_JAAS, GSSAPI)}={_MODULES[GSSAPI]} required keyTab="…" principal="…"; or '
                f"name {'another mechanism, such as SCRAM-SHA-512' if is_alone else 'only the others'}",
            )
            return None
        if not gss.has_library():
            report(self._name(_ENABLED), gss.MISSING_LIBRARY)
            return None
        if (service := self._value(_SERVICE, GSSAPI)) and service != re.split("[/@]", principal)[0]:
            self._reader.warn(
                self._name(_SERVICE, GSSAPI),
                f"listener {self._listener} accepts only tickets for {principal}. Name that service",
            )
        rules = self._items("sasl.kerberos.principal.to.local.rules", GSSAPI)
        return KerberosConfig(keytab, principal, rules)

    def _modules(self, mechanism: str, report: _Report) -> tuple[str, list[LoginModule]]:
        """The key that gives the mechanism its JAAS entries, and those entries."""
        key = self._prefixed(_JAAS, mechanism)
        if not self._values.get(key) and (path := self._value(JAAS_FILE)):
            return JAAS_FILE, self._modules_of_file(str(path), report)
        return key, self._own_modules(mechanism, report)

    def _plain_users(self) -> dict[str, Secret]:
        key, modules = self._modules(PLAIN, self._reader.refuse)
        if not self._values.get(key):
            self._reader.refuse(key, 'PLAIN needs users. Set: PlainLoginModule required user_alice="…";')
            return {}
        users = _users_in(modules)
        if not users and self._reader.valid(key):
            self._reader.warn(key, 'PLAIN has no user. Give PlainLoginModule options like user_alice="…"')
        return users

    def _own_modules(self, mechanism: str, report: _Report) -> list[LoginModule]:
        """The entry in the mechanism's `sasl.jaas.config`, if that key is set and right."""
        key = self._prefixed(_JAAS, mechanism)
        expected = _MODULES[_family(mechanism)]
        if not (text := self._values.get(key)):
            return []
        try:
            modules = parse_modules(str(text))
        except ValueError as error:
            report(key, f'{error} of the value. Write: {expected} required option="…";')
            return []
        if [module.name for module in modules] != [expected]:
            report(key, f"Java classes cannot be loaded. Name one login module, {expected}")
            return []
        return modules

    def _modules_of_file(self, path: str, report: _Report) -> list[LoginModule]:
        try:
            sections = parse_sections(read_text(path))
        except ConfigError as error:
            report(JAAS_FILE, str(error))
        except ValueError as error:
            report(JAAS_FILE, f"{error} of {path}")
        else:
            for name in (f"{self._listener.lower()}.KafkaServer", "KafkaServer"):
                if name in sections:
                    return sections[name]
            report(JAAS_FILE, f"{path} has no section KafkaServer. Add the section")
        return []

    def _unsigned_tokens(self, *, is_local: bool) -> UnsignedTokens:
        if not is_local:
            self._reader.refuse(
                self._name(_HANDLER, OAUTHBEARER),
                f"anybody can forge unsigned tokens. Bind listener {self._listener} to localhost, "
                f"or remove the setting and set {_KEYS_URL}",
            )
        source, modules = self._modules(OAUTHBEARER, self._reader.refuse)
        entries = [module.options for module in modules if module.name == _MODULES[OAUTHBEARER]]
        if not entries and self._reader.valid(source):
            self._reader.refuse(source, f"OAUTHBEARER needs an entry. Set: {_MODULES[OAUTHBEARER]} required;")
        options = entries[0] if entries else {}

        def option(name: str) -> str:
            return options.get(f"unsecuredValidator{name}", "").strip()

        if not re.fullmatch(r"[0-9]{0,9}", skew := option("AllowableClockSkewMs")):
            self._reader.refuse(source, "unsecuredValidatorAllowableClockSkewMs is no number. Use 0 or more")
            skew = ""
        return UnsignedTokens(
            option("PrincipalClaimName") or "sub",
            option("ScopeClaimName") or "scope",
            tuple(option("RequiredScope").split()),
            int(skew or 0),
        )

    def _oauth(self) -> OAuthConfig:
        def seconds(key: str) -> float:
            return self.number(f"sasl.oauthbearer.jwks.endpoint.{key}", OAUTHBEARER) / 1000

        self._check_class("sasl.oauthbearer.jwt.validator.class", OAUTHBEARER, _VALIDATORS)
        options = next((module.options for module in self._own_modules(OAUTHBEARER, self._reader.refuse)), {})
        audience = "sasl.oauthbearer.expected.audience"
        self._required(audience, "tokens for other services would be accepted")
        return OAuthConfig(
            KeySource(
                url=self._keys_url(),
                refresh=seconds("refresh.ms"),
                backoff=seconds("retry.backoff.ms"),
                max_backoff=seconds("retry.backoff.max.ms"),
                trust_store=options.get("ssl.truststore.location", ""),
                trust_password=Secret(options.get("ssl.truststore.password", "")),
                trusted_certificates=options.get("ssl.truststore.certificates", ""),
            ),
            self._required("sasl.oauthbearer.expected.issuer", "tokens of other issuers would be accepted"),
            self._items(audience, OAUTHBEARER),
            str(self._value("sasl.oauthbearer.sub.claim.name", OAUTHBEARER) or "sub"),
            self.number("sasl.oauthbearer.clock.skew.seconds", OAUTHBEARER),
        )

    def _keys_url(self) -> str:
        key = self._name(_KEYS_URL, OAUTHBEARER)
        url = self._required(_KEYS_URL, "anybody could forge tokens")
        try:
            parts = urlsplit(url)
            is_web = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
        except ValueError:
            parts = urlsplit("")
            is_web = False
        if "@" in parts.netloc:
            self._reader.refuse(key, "DescribeConfigs shows this setting. Remove the user and the password")
        elif url and not is_web and not (parts.scheme == "file" and parts.path and not parts.netloc):
            self._reader.refuse(key, "not a URL. Write https://host/path or file:/path")
        elif parts.scheme == "http" and not Address(parts.hostname or "", 0).is_loopback:
            self._reader.warn(key, "without TLS, an attacker on the network can replace the keys. Use https")
        return url

    def _required(self, key: str, otherwise: str) -> str:
        value = self._value(key, OAUTHBEARER)
        name = self._name(key, OAUTHBEARER)
        if not (any(value) if isinstance(value, tuple) else value) and self._reader.valid(name):
            self._reader.refuse(name, f"OAUTHBEARER needs this setting, or {otherwise}. Set it")
        return str(value or "")

    def _check_class(self, key: str, mechanism: str, built_in: tuple[str, ...]) -> None:
        name = self._name(key, mechanism)
        value = self._values.get(name)
        # Kafka reads a handler only from a key with a mechanism, so a common key may fit another mechanism.
        is_common = name != self._prefixed(key, mechanism)
        known = (*built_in, *(handler for all_ in _HANDLERS.values() for handler in all_ if is_common))
        if value and value not in {_KAFKA + handler for handler in known} and self._reader.valid(name):
            self._reader.refuse(
                name, f"Java classes cannot be loaded. Remove the setting: {_KAFKA}{built_in[0]} is built in"
            )

    def number(self, key: str, mechanism: str = "") -> int:
        value = self._value(key, mechanism)
        assert isinstance(value, int), key
        return value

    def _items(self, key: str, mechanism: str = "") -> tuple[str, ...]:
        value = self._value(key, mechanism)
        assert isinstance(value, tuple), key
        return tuple(filter(None, value))

    def _value(self, key: str, mechanism: str = "") -> ConfigValue:
        value = self._values.get(self._name(key, mechanism))
        return BROKER_KEYS[key].default if value is None else value

    def _name(self, key: str, mechanism: str = "") -> str:
        """The most specific spelling of the key that is set."""
        names = (self._prefixed(key, mechanism), self._prefixed(key, ""))
        return next((name for name in names if name in self._values), key)

    def _prefixed(self, key: str, mechanism: str) -> str:
        return listener_key_name(self._listener, f"{mechanism.lower()}.{key}" if mechanism else key)


def _family(mechanism: str) -> str:
    return mechanism.partition("-")[0]
