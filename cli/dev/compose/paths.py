"""Turns the paths in a service's settings into paths below the directory of `dev`.

A path is the container's. It leads to the copy of a mounted file, or to nothing, and never to a file of this
machine that happens to have the same name.
"""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from cli.dev.compose.file.container_files import ContainerFiles
from kraft.client.security.jaas import (
    LoginModule,
    format_modules,
    format_sections,
    parse_modules,
    parse_sections,
)
from kraft.server.config import ConfigError, Setting
from kraft.server.config.files import read_text
from kraft.server.config.providers import resolve_references
from kraft.server.config.reader import SettingsReader
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.restore_keys import RESTORE_URL
from metadata.configs.sasl_keys import JAAS_FILE, KRB5_FILE
from metadata.configs.store_urls import StoreUrl

_PATH_OPTIONS: Final = ("keyTab", "ssl.truststore.location")
"""The options of JAAS entries that a node opens."""
_KRB5_INCLUDE: Final = re.compile(r"(?m)^(include|includedir)[ \t]+(.*\S)")


def with_resolved_references(
    given: Mapping[str, Setting], variables: Mapping[str, str], files: ContainerFiles
) -> dict[str, Setting]:
    """The settings with the values of config providers, and without the providers. Raises ConfigError."""
    reader = SettingsReader(given)
    resolve_references(reader, variables, lambda path: str(files.locate(path, "config.providers")))
    for key, setting in reader.unread.items():
        if setting.unreadable and setting.unreadable != given[key].unreadable:
            reader.refuse(key, setting.unreadable)
    reader.finish()
    return {key: setting for key, setting in reader.unread.items() if not key.startswith("config.providers")}


def with_own_paths(given: Mapping[str, Setting], files: ContainerFiles) -> dict[str, Setting]:
    """The settings with paths of this machine. The node reports a value that cannot be parsed."""
    own = dict(given)
    for key, setting in given.items():
        if setting.text.strip():
            with suppress(ValueError, ConfigError):
                own[key] = replace(setting, text=_own_text(key, setting, files))
    uses_jaas = any(key == JAAS_FILE or key.endswith("gssapi.sasl.jaas.config") for key in given)
    if uses_jaas and KRB5_FILE not in own:  # else the library of Kerberos would read this machine's file
        own[KRB5_FILE] = Setting(str(_krb5_file("/etc/krb5.conf", KRB5_FILE, files)), "dev")
    return own


def _own_text(key: str, setting: Setting, files: ContainerFiles) -> str:
    text = setting.text.strip()
    origin = setting.origin
    if key == JAAS_FILE:
        return str(_jaas_file(text, origin, files))
    if key == KRB5_FILE:
        return str(_krb5_file(text, origin, files))
    if key.endswith("store.location"):
        return str(files.locate(text, origin))
    if key.endswith("sasl.jaas.config"):
        modules = parse_modules(text)
        own = _with_own_options(modules, origin, files)
        return setting.text if own == modules else format_modules(own)
    if key.endswith("jwks.endpoint.url") and (url := urlsplit(text)).scheme == "file":
        return files.locate(unquote(url.path), origin).as_uri()
    if key in {STORE_URL, RESTORE_URL} and (folder := StoreUrl.parse(text).directory):
        return files.volume(folder).as_uri()
    return setting.text


def _with_own_options(
    modules: Iterable[LoginModule], origin: str, files: ContainerFiles
) -> list[LoginModule]:
    def own(name: str, text: str) -> str:
        if name not in _PATH_OPTIONS or not text:
            return text
        return str(files.locate(re.sub(r"(?i)^file:", "", text), origin))

    return [
        replace(module, options={name: own(name, text) for name, text in module.options.items()})
        for module in modules
    ]


def _jaas_file(path: str, origin: str, files: ContainerFiles) -> Path:
    copy = files.locate(path, origin)
    with suppress(ValueError, ConfigError):
        sections = parse_sections(read_text(str(copy)))
        own = {name: _with_own_options(modules, origin, files) for name, modules in sections.items()}
        if own != sections:
            return files.derive(copy, format_sections(own))
    return copy


def _krb5_file(path: str, origin: str, files: ContainerFiles) -> Path:
    """The library refuses a file whose includes are missing. Such includes belong to the image."""

    def own(line: re.Match[str]) -> str:
        files.copy_folder(line[2])
        included = files.locate(line[2], origin)
        return f"{line[1]} {included}" if included.exists() else ""

    copy = files.locate(path, origin)
    try:
        return files.derive(copy, _KRB5_INCLUDE.sub(own, read_text(str(copy))))
    except ConfigError:
        return copy
