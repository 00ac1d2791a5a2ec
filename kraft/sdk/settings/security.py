"""Turns the settings for TLS and SASL into a `Security`."""

import os
import re
from pathlib import Path
from ssl import SSLContext

import msgspec

from kraft.client.errors import SettingsError
from kraft.client.security.aws_iam import iam_login
from kraft.client.security.options import HostBoundSasl, SaslMechanism, Security
from kraft.client.security.passwords import PlainLogin, ScramLogin
from kraft.client.security.tls import client_context, load_identity, read_store, read_trust_store
from kraft.client.security.tokens import TokenLogin
from kraft.sdk.settings.aws import aws_identity_of
from kraft.sdk.settings.jaas import JaasEntry, parse_jaas
from kraft.sdk.settings.kerberos import asks_for_kerberos, kerberos_login
from kraft.sdk.settings.keywords import ClientSettings, SecuritySettings

_ALSO_WITHOUT_SECURITY = frozenset(
    {"sasl_mechanism", "ssl_check_hostname", "sasl_kerberos_service_name", "sasl_kerberos_domain_name"}
)
"""Other clients' dictionaries have defaults for these settings, even without security."""


class SaslSettings(msgspec.Struct, frozen=True):
    """A SASL login, from keywords or from JAAS. Only PLAIN and SCRAM have a user name and a password."""

    mechanism: str
    extensions: dict[str, str] = {}
    username: str = ""
    password: str = ""

    def __repr__(self) -> str:
        return f"SaslSettings({self.mechanism!r})"


def security_of(settings: ClientSettings) -> Security:
    """Build the TLS context and the SASL mechanism. Raises SettingsError."""
    protocol = protocol_of(settings)
    return Security(
        _context(settings) if protocol.endswith("SSL") else None,
        _mechanism(settings) if protocol.startswith("SASL") else None,
    )


def protocol_of(settings: SecuritySettings) -> str:
    """The security protocol. Credentials imply TLS: only SASL_PLAINTEXT sends them unencrypted."""
    if protocol := settings.get("security_protocol"):
        return protocol
    prefixes = {name.partition("_")[0] for name in settings.keys() - _ALSO_WITHOUT_SECURITY}
    if "sasl" in prefixes or settings.get("sasl_mechanism") in {"AWS_MSK_IAM", "GSSAPI"}:
        return "SASL_SSL"
    return "SSL" if "ssl" in prefixes else "PLAINTEXT"


def _context(settings: SecuritySettings) -> SSLContext:
    if "ssl_context" in settings:
        context = settings["ssl_context"]
        for name, value in settings.items():
            agrees = name == "ssl_context" or (name, value) == ("ssl_check_hostname", context.check_hostname)
            if name.startswith("ssl_") and not agrees:
                raise SettingsError(
                    f"{name} has no effect together with ssl_context. Configure the context instead."
                )
        return context
    context = client_context(
        authorities_of(settings), check_hostname=settings.get("ssl_check_hostname", True)
    )
    if identity := identity_of(settings):
        load_identity(context, identity, settings.get("ssl_key_password"))
    return context


def identity_of(settings: SecuritySettings) -> str:
    """The client's certificate chain and key as PEM; empty without a certificate. Raises SettingsError."""
    identity = settings.get("ssl_keystore_certificate_chain", "") + settings.get("ssl_keystore_key", "")
    for location in filter(None, (settings.get("ssl_keystore_location"), settings.get("ssl_key_location"))):
        identity += read_store(
            location, settings.get("ssl_keystore_password"), settings.get("ssl_key_password")
        )
    return identity


def authorities_of(settings: SecuritySettings) -> str | Path | None:
    """The trusted authorities: PEM, a hashed directory, or None for the system's. Raises SettingsError."""
    location = settings.get("ssl_truststore_location")
    text = settings.get("ssl_truststore_certificates")
    if not location:
        return text
    if text is not None:
        raise SettingsError(
            "ssl_truststore_location and ssl_truststore_certificates are both set. Remove one of them."
        )
    return (
        Path(location)
        if os.path.isdir(location)
        else read_trust_store(location, settings.get("ssl_truststore_password"))
    )


def _mechanism(settings: ClientSettings) -> SaslMechanism | HostBoundSasl:
    sasl = sasl_of(settings)
    timeout = settings.get("default_api_timeout_ms", 30_000) / 1000
    if sasl.mechanism == "AWS_MSK_IAM":
        return iam_login(aws_identity_of(settings), timeout)
    if sasl.mechanism == "GSSAPI":
        return kerberos_login(settings, min(timeout, settings.get("request_timeout_ms", 30_000) / 1000))
    if sasl.mechanism == "OAUTHBEARER":
        return TokenLogin(settings["sasl_oauth_token_provider"], sasl.extensions, timeout)
    if sasl.mechanism == "PLAIN":
        return PlainLogin(sasl.username, sasl.password)
    return ScramLogin(sasl.mechanism, sasl.username, sasl.password, sasl.extensions)


def sasl_of(settings: SecuritySettings) -> SaslSettings:
    """The mechanism and its credentials. Raises SettingsError."""
    function = settings.get("sasl_oauth_token_provider")
    if "sasl_jaas_config" in settings:
        login = parse_jaas(settings["sasl_jaas_config"])
    elif asks_for_kerberos(settings):
        login = JaasEntry(("GSSAPI",), {})
    else:
        login = JaasEntry(("PLAIN" if function is None else "OAUTHBEARER",), {})
    if "sasl_mechanism" not in settings and len(login.mechanisms) > 1:
        raise SettingsError(f"sasl_mechanism is missing. Choose {' or '.join(login.mechanisms)}.")
    name = settings.get("sasl_mechanism", login.mechanisms[0])
    extensions = login.extensions | settings.get("sasl_extensions", {})
    for key, value in extensions.items():
        if not re.fullmatch(r"(?!auth$)[A-Za-z]+", key) or not re.fullmatch(r"[ -~]+", value):
            raise SettingsError(
                f"the SASL extension {key!r} is invalid. Use letters as name and ASCII as value."
            )
    if name == "AWS_MSK_IAM":
        for unused in sorted(
            settings.keys() & {"sasl_username", "sasl_password", "sasl_oauth_token_provider"}
        ):
            raise SettingsError(
                f"AWS_MSK_IAM takes its credentials from AWS's configuration. Remove {unused}."
            )
        return SaslSettings(name)
    if name == "GSSAPI":
        return SaslSettings(name)
    if name == "OAUTHBEARER":
        if function is None:
            raise SettingsError("OAUTHBEARER needs tokens. Pass a function as sasl_oauth_token_provider.")
        return SaslSettings(name, extensions)
    username = settings.get("sasl_username", login.options.get("username"))
    password = settings.get("sasl_password", login.options.get("password"))
    if not username or not password:
        raise SettingsError(
            f"{name} needs credentials. Set sasl_username and sasl_password, or sasl_jaas_config."
        )
    return SaslSettings(name, extensions, username, password)
