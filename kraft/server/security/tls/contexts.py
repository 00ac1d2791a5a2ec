"""Builds the TLS contexts of one listener from its settings and files."""

import contextlib
import ssl
import warnings
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Final, NamedTuple

from kraft.client.errors import SettingsError
from kraft.client.security.stores import key_store_as_pem, pem_blocks, trust_store_as_pem
from kraft.client.security.tls import load_identity, trust
from kraft.client.setting_files import read_setting_file
from kraft.server.security.tls.mapping_rules import MappingRules
from kraft.server.security.tls.names import has_dsa_key, hosts_of, subject_of
from kraft.server.security.tls.settings import TlsSettings
from kraft.server.security.tls.suites import restrict

_KEY_FILE = "ssl.keystore.location"
_KEY_TEXT = "ssl.keystore.key"
_CHAIN_TEXT = "ssl.keystore.certificate.chain"
_TRUST_FILE = "ssl.truststore.location"
_TRUST_TEXT = "ssl.truststore.certificates"
_RULES: Final = "ssl.principal.mapping.rules"
_CLIENT_AUTH: Final = {"required": ssl.CERT_REQUIRED, "requested": ssl.CERT_OPTIONAL}


class CertificateInUse(NamedTuple):
    """A certificate of a listener. `store` is "keystore" or "truststore". Times are in UTC."""

    listener: str
    store: str
    subject: str
    not_before: datetime
    not_after: datetime
    hosts: frozenset[str]
    """The subject's alternative names."""
    der: bytes


class ListenerTls(NamedTuple):
    """All that was built from one version of a listener's settings and files."""

    settings: TlsSettings
    server: ssl.SSLContext
    client: ssl.SSLContext
    """For connections to the same listener of other nodes. The context shows this node's certificate."""
    rules: MappingRules
    certificates: tuple[CertificateInUse, ...]
    """The listener's own certificate comes first."""


def read_files(settings: TlsSettings) -> dict[str, bytes]:
    """The content of the listener's stores, by key. Raises TlsError."""
    files = {}
    for name in settings.paths:
        with _blaming(settings, name):
            files[name] = read_setting_file(settings[name])
    return files


def load(settings: TlsSettings, files: Mapping[str, bytes]) -> ListenerTls:
    """Build a listener's contexts from the result of `read_files`. Raises TlsError."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.verify_mode = _CLIENT_AUTH.get(settings["ssl.client.auth"].lower(), ssl.CERT_NONE)
    # Each connection proves its certificate anew. A client that closes with an unread ticket also resets the
    # connection, which loses its last requests.
    server.num_tickets = 0
    server.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION
    client.check_hostname = bool(settings["ssl.endpoint.identification.algorithm"])
    for context in (server, client):
        restrict(context, settings)
    with _blaming(settings, _KEY_TEXT if settings[_KEY_TEXT] else _KEY_FILE):
        identity = _identity(settings, files)
        certificates = _described(settings.listener, "keystore", identity)
        _load_identity(
            (server, client), identity, settings["ssl.key.password"] or settings["ssl.keystore.password"]
        )
    with _blaming(settings, _TRUST_TEXT if settings[_TRUST_TEXT] else _TRUST_FILE):
        authorities = _authorities(settings, files)
        for context in (server, client):
            trust(context, authorities)
        certificates += _described(settings.listener, "truststore", authorities or "")
    with _blaming(settings, _RULES):
        rules = MappingRules(settings[_RULES] or "DEFAULT")
    return ListenerTls(settings, server, client, rules, certificates)


@contextlib.contextmanager
def _blaming(settings: TlsSettings, name: str) -> Iterator[None]:
    try:
        yield
    except (SettingsError, ValueError) as error:
        raise settings.error(name, error) from None


def _identity(settings: TlsSettings, files: Mapping[str, bytes]) -> str:
    text = settings[_CHAIN_TEXT] + settings[_KEY_TEXT]
    if text and settings[_KEY_FILE]:
        raise ValueError(f"the key store is given as a file and as text. Remove {_KEY_FILE} or the text")
    if settings[_KEY_FILE]:
        passwords = settings["ssl.keystore.password"], settings["ssl.key.password"]
        return key_store_as_pem(files[_KEY_FILE], settings[_KEY_FILE], *passwords)
    if not text:
        raise ValueError(
            f"{settings.protocol.name} needs a certificate. Name a file with the key and its certificate"
        )
    return text


def _load_identity(contexts: tuple[ssl.SSLContext, ...], pem: str, password: str) -> None:
    labels = "".join(block.partition("\n")[0] for block in pem_blocks(pem))
    for needed, what in (("PRIVATE KEY", "private key"), ("BEGIN CERTIFICATE-", "certificate")):
        if needed not in labels:
            raise ValueError(f"the key store has no {what}. Put the key and its certificate chain into it")
    try:
        for context in contexts:
            load_identity(context, pem, password)
    except SettingsError as error:
        reason = str(getattr(error.__context__, "reason", None))
        if "TOO_SMALL" in reason or "TOO_WEAK" in reason:
            raise ValueError("the key or a signature is too weak. Make a new certificate") from None
        if "ENCRYPTED" in pem and "MISMATCH" not in reason:
            raise ValueError("the private key cannot be decrypted. Check ssl.key.password") from None
        raise ValueError(
            "the private key does not match the first certificate. Put the key's certificate first"
        ) from None


def _authorities(settings: TlsSettings, files: Mapping[str, bytes]) -> str | None:
    if not settings[_TRUST_FILE]:
        return settings[_TRUST_TEXT] or None
    if settings[_TRUST_TEXT]:
        raise ValueError(f"the trust store is given as a file and as text. Remove {_TRUST_FILE} or the text")
    return trust_store_as_pem(files[_TRUST_FILE], settings[_TRUST_FILE], settings["ssl.truststore.password"])


def _described(listener: str, store: str, pem: str) -> tuple[CertificateInUse, ...]:
    from cryptography import x509

    found: list[CertificateInUse] = []
    for block in pem_blocks(pem):
        if not block.startswith(ssl.PEM_HEADER):
            continue
        problem = "a certificate is damaged. Copy the file again"
        try:
            der = ssl.PEM_cert_to_DER_cert(block)
            if store == "keystore" and not found and has_dsa_key(der):
                problem = "DSA keys are not supported. Make the key with -keyalg RSA or EC"
                raise ValueError(problem)  # noqa: TRY301
            with warnings.catch_warnings(action="ignore"):  # about old authorities' serial numbers
                certificate = x509.load_der_x509_certificate(der)
            times = certificate.not_valid_before_utc, certificate.not_valid_after_utc
            hosts = hosts_of(der) if store == "keystore" else frozenset()
            found.append(CertificateInUse(listener, store, subject_of(der), *times, hosts, der))
        except ValueError, x509.InvalidVersion:
            if store == "keystore":  # OpenSSL has accepted the trust store, and is less strict
                raise ValueError(problem) from None
    return tuple(found)
