"""Resolves references like `${file:/path:key}`, as Kafka's config providers do (KIP-297, 421, 887, 993).

Only a node's own settings are resolved, once, at its start. A value that a client sends is never resolved, so
no client can read a file or a variable through a provider.
"""

import os
import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from kraft.server.config.files import read_file, read_text
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import ConfigError
from kraft.server.config.values import parse_items

_PROVIDERS: Final = "config.providers"
_PACKAGE: Final = "org.apache.kafka.common.config.provider."
_REFERENCE: Final = re.compile(r"\$\{([^{}:]*+):(?:([^}:]*+):)?([^}]*+)\}")
_USUAL_NAMES: Final = ("file", "dir", "directory", "env")

type _Provider = Callable[[str, str], str]
"""Takes a reference's path and key, and returns the value. Raises ValueError or ConfigError."""


type _Locate = Callable[[str], str]


def resolve_references(reader: SettingsReader, environment: Mapping[str, str], locate: _Locate = str) -> None:
    """Replace the references in the reader's settings, and take the providers' own keys.

    Kafka keeps a reference that leads nowhere as text, which would then serve as a password. Here such a
    reference is a mistake. `locate` turns a path of the settings into a path of this machine.
    """
    names = parse_items(reader.given[_PROVIDERS].text) if _PROVIDERS in reader.given else []
    providers = {name: _provider(reader, f"{_PROVIDERS}.{name}", environment, locate) for name in names}

    def value_of(key: str, reference: re.Match[str]) -> str:
        if reference[1] not in providers and reference[1] in _USUAL_NAMES:
            reader.warn(
                key, f"${{{reference[1]}:…}} stays as it is written. Add {reference[1]} to {_PROVIDERS}"
            )
        provider = providers.get(reference[1])
        return reference[0] if provider is None else provider(reference[2] or "", reference[3])

    for key, setting in list(reader.unread.items()):
        try:
            text = _REFERENCE.sub(partial(value_of, key), setting.text)
        except (ValueError, ConfigError) as error:
            reader.substitute(key, replace(setting, unreadable=str(error)))
        else:
            if text != setting.text:
                reader.substitute(key, replace(setting, text=text, written=setting.text))


def _provider(
    reader: SettingsReader, prefix: str, environment: Mapping[str, str], locate: _Locate
) -> _Provider | None:
    allowed = reader.take(f"{prefix}.param.allowed.paths", _parse_paths)
    pattern = reader.take(f"{prefix}.param.allowlist.pattern", _parse_pattern)
    classes: dict[str, _Provider] = {
        f"{_PACKAGE}FileConfigProvider": partial(_from_file, allowed, locate),
        f"{_PACKAGE}DirectoryConfigProvider": partial(_from_directory, allowed, locate),
        f"{_PACKAGE}EnvVarConfigProvider": partial(_from_environment, environment, pattern),
    }
    provider = classes.get(reader.take(f"{prefix}.class", str) or "")
    if provider is None:
        problem = "Java classes cannot be loaded" if f"{prefix}.class" in reader.given else "not set"
        choices = f"{_PACKAGE}FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider"
        reader.refuse(f"{prefix}.class", f"{problem}. Use {choices}")
    return provider


def _parse_paths(text: str) -> list[str]:
    paths = parse_items(text)
    if not all(map(os.path.isabs, paths)):
        raise ValueError("a path is relative. Begin each path with /")
    return paths


def _parse_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise ValueError(f"not a regular expression: {error}") from None


def _check_allowed(allowed: list[str] | None, locate: _Locate, path: str) -> None:
    if not path:
        raise ValueError("a reference has no path. Write ${provider:/path:key}")
    real = Path(os.path.realpath(locate(path)))
    if allowed and not any(real.is_relative_to(os.path.realpath(locate(folder))) for folder in allowed):
        raise ValueError(f"{path} is outside the provider's allowed.paths. Move it, or add its directory")


def _from_file(allowed: list[str] | None, locate: _Locate, path: str, key: str) -> str:
    _check_allowed(allowed, locate, path)
    setting = read_file(locate(path)).get(key)
    if setting is None:
        raise ValueError(f"{path} has no key {key}. Add the key, or correct the reference")
    if setting.unreadable:
        raise ValueError(f"{setting.origin} has an invalid escape. Write each backslash twice")
    return setting.text


def _from_directory(allowed: list[str] | None, locate: _Locate, path: str, name: str) -> str:
    _check_allowed(allowed, locate, path)
    if "/" in name:
        raise ValueError(f"{name} is not a file's name. Write ${{provider:/directory:file}}")
    return read_text(locate(os.path.join(path, name))).rstrip("\r\n")


def _from_environment(
    environment: Mapping[str, str], allowed: re.Pattern[str] | None, path: str, name: str
) -> str:
    if path:
        raise ValueError("a variable has no path. Write ${provider:NAME}")
    if allowed is not None and not allowed.fullmatch(name):
        raise ValueError(f"the variable {name} does not match the provider's allowlist.pattern")
    if name not in environment:
        raise ValueError(f"the variable {name} is not set. Set it, or correct the reference")
    return environment[name]
