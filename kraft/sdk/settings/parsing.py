"""Checks the names and values of settings. Error messages never show a value, which may be a secret."""

import os
import re
from collections.abc import Mapping, Sequence
from ssl import SSLContext
from typing import Literal, cast, get_args, get_origin

import msgspec

from kafkawire.codec.properties import decode_properties, escaped_properties, unescape
from kafkawire.durations import reset_duration_ms
from kraft.client.cluster import parse_bootstrap
from kraft.client.errors import SettingsError
from kraft.client.security.options import TokenFunction
from kraft.client.setting_files import read_setting_file
from kraft.sdk.settings import dialects
from kraft.sdk.settings.from_text import NOT_GIVEN, OptionTextError, value_from_text
from kraft.sdk.settings.keywords import ClientSettings, ConsumerSettings, FilePath, OffsetResetName
from kraft.sdk.telemetry.providers import Telemetry

SettingsSource = str | Sequence[str] | Mapping[str, object] | os.PathLike[str]
"""Bootstrap servers, a dictionary of settings, or the `Path` of a Java properties file."""

_TYPES: Mapping[str, object] = ClientSettings.__annotations__
_DEFAULT_PORT = 9092


def parse_settings(
    source: SettingsSource | None, keywords: Mapping[str, object], *, default_servers: str = ""
) -> ClientSettings:
    """Return the given settings under their keywords; `keywords` override `source`. Raises SettingsError."""
    if isinstance(source, os.PathLike):
        source = parse_properties(decode_properties(read_setting_file(source)), source)
    given = source if isinstance(source, Mapping) else {"bootstrap_servers": source}
    settings = cast(ClientSettings, _checked(given) | _checked(keywords))
    settings.setdefault("bootstrap_servers", default_servers)
    settings["bootstrap_servers"] = _servers(settings)
    return settings


def with_overrides(settings: ClientSettings, keywords: Mapping[str, object]) -> ClientSettings:
    """Return a client's settings with the overrides of one reader. Raises SettingsError."""
    overrides = _checked(keywords)
    for name in overrides:
        if name not in ConsumerSettings.__annotations__:
            raise SettingsError(f"{name} applies to the whole client. Pass the setting to connect().")
    return cast(ClientSettings, {**settings, **overrides})


def parse_properties(text: str, path: os.PathLike[str]) -> dict[str, object]:
    """The keys and values of a Java properties file. Raises SettingsError."""
    properties: dict[str, object] = {}
    for number, key, value in escaped_properties(text):
        try:
            properties[unescape(key)] = unescape(value).rstrip()
        except ValueError as error:
            raise SettingsError(f"{os.fspath(path)}:{number}: {error}.") from None
    return properties


def _checked(given: Mapping[str, object]) -> dict[str, object]:
    settings: dict[str, object] = {}
    spellings: dict[str, str] = {}
    for written, raw in given.items():
        name = str(written).replace(".", "_")
        if name == "default_topic_config" and isinstance(raw, Mapping):
            settings = _checked(raw) | settings
        elif name == "sasl_oauthbearer_extensions":
            pairs = dialects.parse_extensions(raw) if isinstance(raw, str) else raw
            settings = _checked({"sasl_extensions": pairs or None}) | settings
        elif name in _TYPES or name in dialects.SYNONYMS:
            for keyword, translated in dialects.translated(name, raw, given):
                value = _understood(written, keyword, translated)
                if value is NOT_GIVEN:
                    continue
                if keyword in spellings and settings[keyword] != value:
                    raise SettingsError(
                        f"{spellings[keyword]} and {written} give one setting two values. Remove one of them."
                    )
                settings[keyword] = value
                spellings[keyword] = written
        else:
            _check_foreign(str(written), name, raw)
    is_bearer = settings.get("sasl_mechanism", "OAUTHBEARER") == "OAUTHBEARER"
    if is_bearer and dialects.takes_tokens_from_aws(given):
        settings["sasl_mechanism"] = "AWS_MSK_IAM"
    return settings


def _check_foreign(written: str, name: str, value: object) -> None:
    """Raise SettingsError for a name that is not a keyword, unless the setting can be ignored safely."""
    if name in dialects.WITHOUT_EFFECT:
        return
    if name in dialects.FIXED and re.fullmatch(dialects.FIXED[name], str(value).lower()):
        return
    for pattern, advice in dialects.ADVICE.items():
        if re.fullmatch(pattern, name):
            if value is None:
                return
            raise SettingsError(f"{written} is not supported. {advice}.")
    from difflib import get_close_matches

    known = [*_TYPES, *dialects.SYNONYMS, *dialects.WITHOUT_EFFECT]
    for near in get_close_matches(name.lower(), known, n=1, cutoff=0.7):
        spelled = near.replace("_", ".") if "." in written else near
        raise SettingsError(f"{written} is not a setting. Did you mean {spelled}?")
    raise SettingsError(f"{written} is not a setting. See docs/sdk/settings.md for all settings.")


def _understood(written: str, keyword: str, given: object) -> object:
    """The checked value of a setting, or NOT_GIVEN. `written` is the user's spelling of `keyword`."""
    try:
        value = value_from_text(keyword, given, _TYPES[keyword])
    except OptionTextError as expected:
        raise SettingsError(f"{written} has an invalid value. Expected {expected}.") from None
    return value if value is NOT_GIVEN else _converted(written, value, _TYPES[keyword])


def _converted(written: str, value: object, kind: object) -> object:
    if get_origin(kind) is Literal:
        for choice in get_args(kind):
            if str(value).lower() == choice.lower():
                return choice
        valid = False
        expected = f"one of {', '.join(get_args(kind))}"
    elif kind == OffsetResetName:
        if str(value).lower() in get_args(get_args(kind)[0]):
            return str(value).lower()
        valid = reset_duration_ms(str(value)) is not None
        expected = "one of earliest, latest, none, or a duration like by_duration:PT1H"
    elif kind is SSLContext:
        valid = isinstance(value, SSLContext)
        expected = "an ssl.SSLContext"
    elif kind == bool | Telemetry:
        valid = isinstance(value, bool | Telemetry)
        expected = "True, False or kraft.Telemetry(...)"
    elif kind == FilePath:
        valid = isinstance(value, str | os.PathLike)
        expected = "a path"
    elif kind == TokenFunction:
        valid = callable(value)
        expected = "a function that returns a token"
    else:
        try:
            return msgspec.convert(value, kind, strict=False)
        except msgspec.ValidationError as error:
            raise SettingsError(f"{written} has an invalid value. {error}.") from None
    if not valid:
        raise SettingsError(f"{written} has an invalid value. Expected {expected}.")
    return value


def _servers(settings: ClientSettings) -> str:
    """Normalize to `host:port,…`. Other clients allow a listener's name in front, and a missing port."""
    if "@" in settings.get("bootstrap_servers", ""):
        raise SettingsError("bootstrap_servers contains credentials. Set sasl_username and sasl_password.")
    servers = []
    for item in filter(None, map(str.strip, settings.get("bootstrap_servers", "").split(","))):
        listener, _, address = item.rpartition("://")
        protocol = listener.upper()
        if (
            protocol in {"SSL", "SASL_SSL", "SASL_PLAINTEXT"}
            and settings.get("security_protocol") != protocol
        ):
            raise SettingsError(
                f"the address {item} requires {protocol}. Set security_protocol={protocol!r}."
            )
        servers.append(f"{address}:{_DEFAULT_PORT}" if re.fullmatch(r"[\w.-]+|\[.+\]", address) else address)
    if not servers:
        raise SettingsError(
            'bootstrap_servers is missing. Pass a broker\'s address, such as "localhost:9092".'
        )
    try:
        parse_bootstrap(",".join(servers))
    except ValueError as error:
        raise SettingsError(f'bootstrap_servers: {error}. Write an address like "localhost:9092".') from None
    return ",".join(servers)
