"""Node keys for TLS. Each key also exists for one listener, as `listener.name.<listener>.<key>`."""

from typing import Final

import msgspec

from metadata.configs.node_keys import broker_setting, node_setting
from metadata.configs.types import (
    Anything,
    ConfigKey,
    ConfigType,
    ConfigValue,
    KeyScope,
    UpdateMode,
    Validator,
)

_STRING = ConfigType.STRING
_LIST = ConfigType.LIST
_PASSWORD = ConfigType.PASSWORD
_ANY: Final = Anything()


class AnyCaseOf(msgspec.Struct, frozen=True):
    """One of the given texts in any case, or nothing."""

    choices: tuple[str, ...]

    def problem(self, value: ConfigValue) -> str | None:
        fits = str(value).lower() in {"", *map(str.lower, self.choices)}
        return None if fits else f"String must be one of: {', '.join(self.choices)}"

    def __str__(self) -> str:
        return f"[{', '.join(self.choices)}]"


_STORE_TYPES: Final = AnyCaseOf(("JKS", "PKCS12", "PEM"))


def _dynamic(
    name: str, kind: ConfigType, default: ConfigValue, doc: str, limits: Validator = _ANY
) -> ConfigKey:
    return broker_setting(name, kind, default, doc, limits, update=UpdateMode.PER_BROKER, scope=KeyScope.NODE)


TLS: Final = (
    _dynamic(
        "ssl.keystore.location",
        _STRING,
        None,
        "File with the private key and its certificate chain. The file is read again when it changes.",
    ),
    _dynamic(
        "ssl.keystore.type",
        _STRING,
        "JKS",
        "Format of the key store. The actual format is detected from the file's content.",
        _STORE_TYPES,
    ),
    _dynamic("ssl.keystore.password", _PASSWORD, None, "Password of a JKS or PKCS #12 key store."),
    _dynamic("ssl.key.password", _PASSWORD, None, "Password of the private key, if it has its own."),
    _dynamic("ssl.keystore.key", _PASSWORD, None, "The private key as PEM text, instead of a file."),
    _dynamic(
        "ssl.keystore.certificate.chain",
        _PASSWORD,
        None,
        "The certificates of `ssl.keystore.key`, as PEM text.",
    ),
    _dynamic(
        "ssl.truststore.location",
        _STRING,
        None,
        "File with the trusted authorities. The file is read again when it changes. Without a trust store, "
        "the system's authorities are trusted.",
    ),
    _dynamic(
        "ssl.truststore.type",
        _STRING,
        "JKS",
        "Format of the trust store. The actual format is detected from the file's content.",
        _STORE_TYPES,
    ),
    _dynamic("ssl.truststore.password", _PASSWORD, None, "Password of a JKS or PKCS #12 trust store."),
    _dynamic(
        "ssl.truststore.certificates",
        _PASSWORD,
        None,
        "The trusted authorities as PEM text, instead of a file.",
    ),
    _dynamic(
        "ssl.client.auth",
        _STRING,
        "none",
        "Whether clients present a certificate. "
        "For SASL_SSL, the setting needs the listener prefix (KIP-684).",
        AnyCaseOf(("required", "requested", "none")),
    ),
    node_setting(
        "ssl.principal.mapping.rules",
        _STRING,
        "DEFAULT",
        "Rules that turn the distinguished name of a client's certificate into a user name: "
        "`RULE:pattern/replacement/[LU]` or `DEFAULT`. The first rule that matches applies.",
    ),
    _dynamic(
        "ssl.enabled.protocols",
        _LIST,
        ("TLSv1.2", "TLSv1.3"),
        "Versions of TLS. Older versions are never served.",
    ),
    _dynamic(
        "ssl.cipher.suites",
        _LIST,
        (),
        "Cipher suites by Java's names, best first. The default is ECDHE with AES-GCM or ChaCha20.",
    ),
    _dynamic(
        "ssl.endpoint.identification.algorithm",
        _STRING,
        "https",
        "If empty, a node does not compare another node's host name with that node's certificate. "
        "Any other value counts as `https`.",
    ),
    node_setting(
        "ssl.allow.dn.changes",
        ConfigType.BOOLEAN,
        False,
        "Whether a dynamic config may bring a certificate with another distinguished name.",
    ),
    node_setting(
        "ssl.allow.san.changes",
        ConfigType.BOOLEAN,
        False,
        "Whether a dynamic config may bring a certificate that lacks some of the present host names.",
    ),
)
