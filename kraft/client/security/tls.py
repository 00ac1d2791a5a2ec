"""Builds TLS contexts from key stores and trust stores, and explains failed handshakes."""

import os
import re
import secrets
import ssl
import tempfile
from pathlib import Path

from kraft.client.errors import SecurityError, SettingsError
from kraft.client.security.stores import key_store_as_pem, pem_blocks, trust_store_as_pem
from kraft.client.setting_files import read_setting_file
from kraft.system.files import file_in_memory

_ADVICE = {
    **dict.fromkeys((9, 10), "Renew the certificate, or correct the clock"),
    26: "Give the broker a server certificate",
    **dict.fromkeys((62, 64), "Use a name that the certificate lists, or set ssl_check_hostname=False"),
}
"""By OpenSSL's X509_V_ERR code: not yet valid or expired; a wrong purpose; another host name or address."""


def client_context(authorities: str | Path | None, *, check_hostname: bool) -> ssl.SSLContext:
    """A context for connections to brokers. See `trust`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = check_hostname
    trust(context, authorities)
    return context


def trust(context: ssl.SSLContext, authorities: str | Path | None) -> None:
    """Trust PEM text, a hashed directory or, with None, the system's authorities. Raises SettingsError."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Java trusts an intermediate in a truststore
    try:
        if authorities is None:
            context.load_default_certs()
        elif isinstance(authorities, Path):
            context.load_verify_locations(capath=authorities)
        else:
            context.load_verify_locations(cadata="".join(pem_blocks(authorities)))
    except ssl.SSLError, ValueError, TypeError:
        raise SettingsError(
            "the truststore has no valid certificate. Pass the authority's certificate as PEM."
        ) from None


def load_identity(context: ssl.SSLContext, pem: str, password: str | None) -> None:
    """Load a certificate chain and its private key from PEM text. Raises SettingsError.

    Python's `ssl` reads keys from files only. The file is in memory, or has the key in encrypted form.
    """
    blocks = pem_blocks(pem)
    password = password or ""  # with None, OpenSSL asks the terminal
    try:
        with file_in_memory("".join(blocks).encode()) as in_memory:
            if in_memory is not None:
                context.load_cert_chain(in_memory, password=password)
                return
        once = secrets.token_hex()
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "key")
            path.write_bytes(b"".join(_encrypted(block, password, once) for block in blocks))
            context.load_cert_chain(path, password=once)
    except ssl.SSLError, ValueError, TypeError:
        raise SettingsError(
            "cannot load the client certificate. "
            "Pass the certificate and its own key, and ssl_key_password for an encrypted key."
        ) from None


def _encrypted(block: str, password: str, new_password: str) -> bytes:
    """A private key under a new password. Other PEM blocks stay as they are."""
    from cryptography.hazmat.primitives import serialization

    if "PRIVATE KEY-----" not in block:
        return block.encode()
    key = serialization.load_pem_private_key(
        block.encode(), password.encode() if "ENCRYPTED" in block else None
    )
    encryption = serialization.BestAvailableEncryption(new_password.encode())
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)


def read_store(path: str | os.PathLike[str], password: str | None, key_password: str | None = None) -> str:
    """Read a key store as PEM text. Raises SettingsError."""
    return key_store_as_pem(read_setting_file(path), os.fspath(path), password, key_password)


def read_trust_store(path: str | os.PathLike[str], password: str | None) -> str:
    """Read a trust store as PEM text. Raises SettingsError."""
    return trust_store_as_pem(read_setting_file(path), os.fspath(path), password)


def handshake_failure(failure: OSError, address: str) -> SecurityError | ConnectionError:
    """Explain a failure before the first response. A connection that merely closed may be tried again."""
    cause = failure.__cause__ or failure
    if isinstance(cause, ssl.SSLCertVerificationError):
        advice = _ADVICE.get(
            cause.verify_code, "Check the certificate, and pass its authority as ssl_truststore_location"
        )
        return SecurityError(
            f"The certificate of {address} is not trusted: {cause.verify_message.rstrip('.')}. {advice}."
        )
    advice = "Check that the listener uses TLS, and whether it needs a client certificate"
    if isinstance(cause, ssl.SSLError) and re.search("ALERT|VERSION", getattr(cause, "reason", None) or ""):
        return SecurityError(f"The TLS handshake with {address} failed: {cause.reason}. {advice}.")
    return ConnectionError(f"the connection closed during the TLS handshake. {advice}")
