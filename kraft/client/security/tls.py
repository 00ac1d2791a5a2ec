"""Builds TLS contexts from PEM and PKCS12 stores, and explains failed handshakes."""

from __future__ import annotations

import contextlib
import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kraft.client.errors import SecurityError, SettingsError
from kraft.client.setting_files import read_setting_file

_JKS_MAGIC = b"\xfe\xed\xfe\xed"
_NAME_MISMATCHES = (62, 64)  # OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH
_PEM_BLOCK = re.compile(r"(-----BEGIN [A-Z0-9 ]+-----)(.*?)(-----END [A-Z0-9 ]+-----)", re.DOTALL)


def client_context(authorities: str | Path | None, *, check_hostname: bool) -> ssl.SSLContext:
    """A context that trusts PEM text, a hashed directory or, with None, the system's authorities."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = check_hostname
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Java trusts an intermediate in a truststore
    try:
        if authorities is None:
            context.load_default_certs()
        elif isinstance(authorities, Path):
            context.load_verify_locations(capath=authorities)
        else:
            context.load_verify_locations(cadata=_pem_blocks(authorities))
    except (ssl.SSLError, ValueError, TypeError):
        raise SettingsError(
            "the truststore has no valid certificate. Pass the authority's certificate as PEM."
        ) from None
    return context


def load_identity(context: ssl.SSLContext, pem: str, password: str | None) -> None:
    """Load a certificate chain and its private key from PEM text. Raises SettingsError."""
    try:
        with _private_file() as path:
            path.write_bytes(_pem_blocks(pem).encode())
            context.load_cert_chain(path, password=password or "")  # with None, OpenSSL asks the terminal
    except (ssl.SSLError, ValueError):
        raise SettingsError(
            "cannot load the client certificate. "
            "Pass the certificate and its own key, and ssl_key_password for an encrypted key."
        ) from None


@contextlib.contextmanager
def _private_file() -> Iterator[Path]:
    """A short-lived file, in memory where possible. Python's `ssl` reads keys from files only."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("key"), "wb") as file:
            yield Path(f"/proc/self/fd/{file.fileno()}")
    else:
        with tempfile.TemporaryDirectory() as directory:
            yield Path(directory, "key")


def _pem_blocks(text: str) -> str:
    """Drop comments, and restore line breaks: a properties file joins the lines of PEM text."""
    blocks = []
    for begin, body, end in _PEM_BLOCK.findall(text):
        has_headers = ":" in body
        lines = [body.strip()] if has_headers else re.findall(".{1,64}", "".join(body.split()))
        blocks.append("\n".join((begin, *lines, end, "")))
    return "".join(blocks)


def read_store(path: str | os.PathLike[str], password: str | None) -> str:
    """Read a PEM or PKCS12 file as PEM text. Raises SettingsError."""
    data, name = read_setting_file(path), os.fspath(path)
    if b"-----BEGIN " in data:
        return data.decode("latin-1")
    if data.startswith(_JKS_MAGIC):
        raise SettingsError(
            f"{name} has the format JKS, which is not supported. Convert the file: "
            f"keytool -importkeystore -srckeystore {name} -destkeystore store.p12 -deststoretype PKCS12"
        )
    try:
        return _pkcs12_as_pem(data, password)
    except ImportError:
        raise SettingsError(f"{name} is not PEM. For PKCS12 files, install the extra `pkcs12`.") from None
    except ValueError:
        raise SettingsError(
            f"cannot read {name} as PEM or PKCS12. Check the file and its password."
        ) from None


def _pkcs12_as_pem(data: bytes, password: str | None) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

    key, certificate, others = pkcs12.load_key_and_certificates(data, password.encode() if password else None)
    blocks = [each.public_bytes(Encoding.PEM) for each in (certificate, *others) if each is not None]
    if key is not None:
        blocks.append(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return b"".join(blocks).decode()


def handshake_failure(failure: OSError, address: str) -> SecurityError | ConnectionError:
    """Explain a failure before the first response. A connection that merely closed may be tried again."""
    cause = failure.__cause__ or failure
    if isinstance(cause, ssl.SSLCertVerificationError):
        advice = (
            "Use a name that the certificate lists, or set ssl_check_hostname=False"
            if cause.verify_code in _NAME_MISMATCHES
            else "Check the certificate, and pass its authority as ssl_truststore_location"
        )
        return SecurityError(
            f"The certificate of {address} is not trusted: {cause.verify_message.rstrip('.')}. {advice}."
        )
    advice = "Check that the listener uses TLS, and whether it needs a client certificate"
    if isinstance(cause, ssl.SSLError) and re.search("ALERT|VERSION", getattr(cause, "reason", None) or ""):
        return SecurityError(f"The TLS handshake with {address} failed: {cause.reason}. {advice}.")
    return ConnectionError(f"the connection closed during the TLS handshake. {advice}")
