"""Applies Java's names of TLS versions and cipher suites to an `SSLContext`."""

import re
import ssl
from typing import Final

from kraft.server.security.tls.settings import TlsSettings

_PROTOCOLS = "ssl.enabled.protocols"
_SUITES = "ssl.cipher.suites"
_VERSIONS: Final = {"tlsv1.2": ssl.TLSVersion.TLSv1_2, "tlsv1.3": ssl.TLSVersion.TLSv1_3}
_OLD_VERSIONS: Final = {"sslv2hello", "sslv3", "tlsv1", "tlsv1.1"}
"""Old files list these versions. Java ignores them too."""
_DEFAULT_SUITES: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"
_MODERN_SUITES: Final = ("TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256")
"""The suites of TLS 1.3. Java and OpenSSL use the same names."""
_SERVED: Final = re.compile(
    r"TLS_(?:(ECDHE)_(RSA|ECDSA)|RSA)_WITH_(?:AES_(128|256)_(GCM|CBC)_(SHA(?:256|384)?)|CHACHA20_POLY1305_SHA256)"
)
_NOT_SERVED: Final = re.compile(r"(TLS|SSL)_\w+_WITH_\w+_(SHA\d*|MD5)|TLS_EMPTY_RENEGOTIATION_INFO_SCSV")


def restrict(context: ssl.SSLContext, settings: TlsSettings) -> None:
    """Allow only the listener's versions and suites. Raises TlsError."""
    versions = _versions(settings)
    names = settings.items_of(_SUITES)
    for name in names:
        if name not in _MODERN_SUITES and not _NOT_SERVED.fullmatch(name):
            raise settings.error(_SUITES, f"{name} is unknown. Use Java's names, such as {_MODERN_SUITES[0]}")
    modern = [name for name in names if name in _MODERN_SUITES]
    older = ":".join(filter(None, map(openssl_name, names))) if names else _DEFAULT_SUITES
    try:
        context.set_ciphers(older)
    except ssl.SSLError:
        versions.discard(ssl.TLSVersion.TLSv1_2)
    if names and not modern:
        versions.discard(ssl.TLSVersion.TLSv1_3)
    if not versions:
        raise settings.error(
            _SUITES, f"no suite is available for {settings[_PROTOCOLS]}. Add one, or remove the setting"
        )
    context.minimum_version = min(versions)
    context.maximum_version = max(versions)
    if modern and not _set_modern_suites(context, modern):
        raise settings.error(
            _SUITES,
            "this Python cannot choose among the suites of TLS 1.3. List all three, or none",
        )


def _versions(settings: TlsSettings) -> set[ssl.TLSVersion]:
    names = {name.lower() for name in settings.items_of(_PROTOCOLS)} or set(_VERSIONS)
    if names <= _OLD_VERSIONS or not names <= {*_VERSIONS, *_OLD_VERSIONS}:
        raise settings.error(
            _PROTOCOLS, f"{settings[_PROTOCOLS]} is not supported. Use TLSv1.2, TLSv1.3 or both"
        )
    return {_VERSIONS[name] for name in names - _OLD_VERSIONS}


def openssl_name(suite: str) -> str | None:
    """OpenSSL's name of a suite of TLS 1.2, or None if the suite is not served."""
    found = _SERVED.fullmatch(suite)
    if found is None:
        return None
    exchange, signature, bits, mode, digest = found.groups()
    named_mode = mode if mode == "GCM" else None
    cipher = (f"AES{bits}", named_mode, digest) if bits else ("CHACHA20", "POLY1305")
    return "-".join(filter(None, (exchange, signature, *cipher)))


def _set_modern_suites(context: ssl.SSLContext, names: list[str]) -> bool:
    """Choose the suites of TLS 1.3. Returns whether no other suites are left."""
    if hasattr(context, "set_ciphersuites"):  # Python 3.15
        context.set_ciphersuites(":".join(names))
    else:
        _call_set_ciphersuites(context, ":".join(names))
    return {cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] == "TLSv1.3"} <= set(
        names
    )


def _call_set_ciphersuites(context: ssl.SSLContext, names: str) -> None:
    """Call OpenSSL directly, if possible. In CPython, the `SSL_CTX` is the first field of a context."""
    import _ssl
    import sys

    if sys.implementation.name != "cpython":
        return
    try:
        import ctypes

        function = ctypes.CDLL(getattr(_ssl, "__file__", None)).SSL_CTX_set_ciphersuites
    except ImportError, OSError, AttributeError:
        return
    function(ctypes.c_void_p.from_address(id(context) + object.__basicsize__), names.encode())
