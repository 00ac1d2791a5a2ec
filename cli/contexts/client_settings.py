"""Reads the settings of other Kafka clients, and gives each setting one name."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from kafkawire.codec.properties import decode_properties
from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.admin.operations.errors import OperationError, invalid, translated
from kraft.admin.operations.target import REGISTRY_AUTHORITY, REGISTRY_KEYS, REGISTRY_LOGIN, REGISTRY_URL
from kraft.admin.operations.tokens import ENDPOINT, SYNONYMS, TOKEN_COMMAND
from kraft.client.setting_files import read_setting_file
from kraft.sdk.settings import dialects
from kraft.sdk.settings.parsing import parse_properties

ADDRESS: Final = "bootstrap.servers"

_SYNONYMS: Final = {
    **SYNONYMS,
    "schema.registry.basic.auth.user.info": REGISTRY_LOGIN,
    "schema.registry.ssl.ca.location": REGISTRY_AUTHORITY,
}
_OF_CONNECTIONS: Final = re.compile(
    r"(bootstrap|security|ssl|sasl|enable\.ssl|https\.ca)\..*|client\.id|request\.timeout\.ms"
)
_OF_KCAT: Final = re.compile(
    r"^[ \t]*(metadata\.broker\.list|sasl\.(mechanisms|password|oauthbearer\.method)"
    r"|ssl\.(ca|key)\.location)[ \t]*=",
    re.MULTILINE,
)
_HARMLESS: Final = re.compile(
    r".*\.(protocols?|mechanism|username|location|hostname|verification|type|id|ms|scope|method|class|region)"
    r"|sasl\.kerberos\.(service\.name|domain\.name|keytab|principal)"
)
_SECTION: Final = re.compile(r"^[ \t]*\[[^]\n]+\][ \t]*$", re.MULTILINE)
_HIDDEN: Final = "***"
_HOSTS: Final = re.compile(r"""["'\[ ]*(\w+://)?[\w.-]*[A-Za-z.][\w.-]*:[0-9]{4,5}(["'\], ].*)?""")
_PLAIN_KEY: Final = re.compile(r"[A-Za-z.-]{1,80}")
"""A key that an error may quote. Any other text may be a part of a secret."""


class _VitalSetting(NamedTuple):
    """A part of a connection that must not be lost: its keys in other programs, and the start of our keys."""

    meaning: str
    foreign_keys: re.Pattern[str]
    own_keys: str
    advice: str


_VITAL_ADDRESS: Final = _VitalSetting(
    "an address",
    re.compile(r"(?i)boot[.-]?strap|broker[.-]?list|\b(brokers|servers|seeds)\W*$"),
    ADDRESS,
    f"Write {ADDRESS}=HOST:PORT.",
)
_VITAL_SETTINGS: Final = (
    _VITAL_ADDRESS,
    _VitalSetting(
        "a protocol",
        re.compile(r"(?i)security[.-]?protocol"),
        "security.protocol",
        "Write security.protocol=PROTOCOL.",
    ),
    _VitalSetting(
        "a login",
        re.compile(r"(?i)\b(sasl|jaas)|(^\W*|kafka\W)(user(name)?|password|api[.-]?(key|secret))\W*$"),
        "sasl.",
        "Write sasl.mechanism, sasl.username and sasl.password.",
    ),
    _VitalSetting(
        "a setting of TLS",
        re.compile(r"(?i)(^\W*|(kafka|producer|consumer|admin)\W(properties\W)?)(ssl|tls)\b"),
        "ssl.",
        "Use Kafka's keys, such as ssl.truststore.location.",
    ),
)


def canonical(settings: Mapping[str, object]) -> dict[str, str]:
    """Rename synonyms, so that a later source overrides an earlier source in any spelling."""
    renamed = {}
    for written, given in settings.items():
        for keyword, value in dialects.translated(written.replace(".", "_"), given, {}):
            key = keyword.replace("_", ".")
            renamed[_SYNONYMS.get(key, key)] = str(value).lower() if isinstance(value, bool) else str(value)
    return renamed


def read_text(path: Path, decode: Callable[[bytes], str] = decode_text) -> str:
    """A file's text, with the line ends of Unix. Raises OperationError."""
    with translated():
        data = read_setting_file(path)
    try:
        return re.sub(r"\r\n?", "\n", decode(data))
    except NotTextError as error:
        raise invalid(f"cannot read {path}: {error}", "Save it as UTF-8.") from None


def read_properties_text(path: Path) -> str:
    """The text of a properties file, which may also be in Latin-1. Raises OperationError."""
    return read_text(path, decode_properties)


def parse_client_file(text: str, path: Path) -> dict[str, str]:
    """All settings in the properties of a Java client or of kcat. For kcat, a backslash is no escape."""
    if _OF_KCAT.search(text) and "sasl.jaas.config" not in text:
        lines = (line.strip().partition("=") for line in text.split("\n"))
        return canonical({key.strip(): value.strip() for key, _, value in lines if key and key[0] != "#"})
    with translated():
        return canonical(parse_properties(text, path))


def read_client_file(path: Path) -> dict[str, str]:
    """The connection settings of a file that the user has named. Raises OperationError.

    Without the file's address or login, a command would use those of the current context. So a file is
    refused if it has these only under keys that are not understood, or if it has no connection setting.
    """
    text = read_properties_text(path)
    settings = parse_client_file(text, path)
    kept = of_connections(settings)
    for section in _SECTION.split(text)[:-1]:
        for key, value in of_connections(parse_client_file(section, path)).items():
            if settings.get(key, value) != value:
                advice = "Give each cluster a file of its own."
                raise _refusal(path, text, key, "has another value in a later section", advice)
    for key, value in settings.items():
        if key == TOKEN_COMMAND:
            raise _refusal(path, text, key, "is never run from a file", "Pass it with -X.")
        vital = None if key in kept else _vital_setting(key, value)
        if vital and not any(known.startswith(vital.own_keys) for known in kept):
            reason = f"looks like {vital.meaning}, and is not understood" if value else "has no value"
            raise _refusal(path, text, key, reason, vital.advice)
    if not kept and "compression.type" not in settings:  # `kraft copy` reads that too
        advice = f"Write lines like {ADDRESS}=HOST:PORT, or leave out the file."
        raise invalid(f"{path} has no setting for a connection", advice)
    return kept


def _vital_setting(key: str, value: str) -> _VitalSetting | None:
    """An empty address counts too, since it is mostly a template's variable that was not set."""
    for vital in _VITAL_SETTINGS:
        if vital.foreign_keys.search(key) and (value or vital is _VITAL_ADDRESS):
            return vital
    is_address = _HOSTS.fullmatch(value) and not value.startswith("http")
    return _VITAL_ADDRESS if is_address else None


def _refusal(path: Path, text: str, key: str, reason: str, advice: str) -> OperationError:
    lines = enumerate(text.replace("_", ".").split("\n"), 1)
    place = next((f"{path}:{number}" for number, line in lines if line.lstrip().startswith(key)), path)
    return invalid(f"{place}: {key if _PLAIN_KEY.fullmatch(key) else 'the line'} {reason}", advice)


def without_secrets(settings: Mapping[str, str]) -> dict[str, str]:
    """Hide each value that is not known to be harmless, and the credentials in URLs."""
    shown = {
        key: value if _HARMLESS.fullmatch(key) and "-----" not in value else _HIDDEN
        for key, value in settings.items()
    }
    for key in settings.keys() & {REGISTRY_URL, ENDPOINT}:
        url = re.sub(r"(?s)^(https?://)?.*@", rf"\1{_HIDDEN}@", settings[key])
        shown[key] = re.sub(r"(?s)\?.*", f"?{_HIDDEN}", url)
    return shown


def of_connections(settings: Mapping[str, str]) -> dict[str, str]:
    """Select the connection settings. An application's file also names serializers and a group.

    A token command is left out, so that somebody else's file cannot run a program.
    """
    return {
        key: value
        for key, value in settings.items()
        if value and key != TOKEN_COMMAND and (key in REGISTRY_KEYS or _OF_CONNECTIONS.fullmatch(key))
    }
