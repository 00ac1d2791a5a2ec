"""Reads configuration files: Java properties and TOML."""

import re
from collections.abc import Callable, Iterator, Mapping

from kafkawire.codec.properties import decode_properties, escaped_properties, unescape
from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.server.config.setting import ConfigError, Setting, SettingSource

_MAX_FILE_BYTES = 1 << 20


def read_file(path: str) -> dict[str, Setting]:
    """The settings of a file: TOML if its name ends in `.toml`, else Java properties. Raises ConfigError."""
    if path.lower().endswith(".toml"):
        return parse_toml(read_text(path), path)
    return parse_properties(read_text(path, decode_properties), path)


def read_text(path: str, decode: Callable[[bytes], str] = decode_text) -> str:
    """The text of a configuration file. Raises ConfigError."""
    try:
        with open(path, "rb") as file:
            data = file.read(_MAX_FILE_BYTES + 1)
    except OSError as error:
        raise ConfigError(
            f"cannot read {path}: {error.strerror}. Check the path and its permissions."
        ) from error
    if len(data) > _MAX_FILE_BYTES:
        raise ConfigError(f"cannot read {path}: a configuration file has at most 1 MiB. Check the path.")
    try:
        text = decode(data)
    except NotTextError as error:
        raise ConfigError(f"cannot read {path}: {error}. Save it as UTF-8.") from None
    if "\0" in text:
        raise ConfigError(f"cannot read {path}: it is not a text file. Save it as UTF-8.")
    return text


def parse_properties(text: str, name: str) -> dict[str, Setting]:
    """Java's syntax: `=`, `:` or a blank after the key, escapes, continued lines. A key's last line wins."""
    settings: dict[str, Setting] = {}
    for number, raw_key, raw_value in escaped_properties(text):
        unreadable = None
        try:
            key = unescape(raw_key)
            value = unescape(raw_value).rstrip()
        except ValueError as error:
            key = raw_key
            value = raw_value
            unreadable = str(error)
        repeats = settings.pop(key).origin if key in settings else None
        settings[key] = Setting(value, f"{name}:{number}", SettingSource.FILE, repeats, unreadable)
    return settings


def parse_toml(text: str, name: str) -> dict[str, Setting]:
    """TOML, whose tables are prefixes of keys: `[log] dirs = ["a", "b"]` is `log.dirs=a,b`."""
    import tomllib

    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(
            f"{name}: invalid TOML: {error}. Put text values and dotted keys in quotes."
        ) from error
    origins = {key: f"{name}:{number}" for key, number in _toml_lines(text)}
    return {
        key: Setting(value, origins.get(key, name), SettingSource.FILE)
        for key, value in _flattened("", table, name)
    }


def _toml_lines(text: str) -> Iterator[tuple[str, int]]:
    """Keys with their line numbers, which tomllib does not report. Keys inside inline tables are missed."""
    prefix = ""
    for number, line in enumerate(text.split("\n"), 1):
        bare = re.sub(r"[\s\"']", "", line)
        if header := re.match(r"\[([\w.-]+)\]", bare):
            prefix = f"{header[1]}."
        elif assignment := re.match(r"([\w.-]+)=", bare):
            yield prefix + assignment[1], number


def _flattened(prefix: str, table: Mapping[str, object], name: str) -> Iterator[tuple[str, str]]:
    for key, value in table.items():
        if isinstance(value, dict):
            yield from _flattened(f"{prefix}{key}.", value, name)
        elif isinstance(value, list):
            yield f"{prefix}{key}", ",".join(_scalar(f"{prefix}{key}", item, name) for item in value)
        else:
            yield f"{prefix}{key}", _scalar(f"{prefix}{key}", value, name)


def _scalar(key: str, value: object, name: str) -> str:
    match value:
        case bool():
            return "true" if value else "false"
        case str() | int() | float():
            return str(value)
        case _:
            raise ConfigError(
                f"{name}: {key} has an unsupported type. Use text, a number, a boolean or a flat list."
            )
