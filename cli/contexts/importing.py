"""Makes contexts from settings, and from the files of rpk, kafkactl, kcat and Java clients."""

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from cli.contexts.client_settings import (
    ADDRESS,
    of_connections,
    parse_client_file,
    read_properties_text,
    read_text,
)
from cli.contexts.kafkactl_contexts import read_kafkactl_contexts
from cli.contexts.rpk_profiles import read_rpk_profiles
from cli.contexts.store import ClusterContext, config_home
from kraft.admin.operations.errors import OperationError, invalid, translated
from kraft.admin.operations.target import Target
from kraft.sdk.settings import parse_settings

_NAME: Final = re.compile(r"\w[\w.-]{0,99}")
_OF_RPK: Final = re.compile(r'^[ \t]*"?(profiles|kafka_api)"?:', re.MULTILINE)
_OF_KAFKACTL: Final = re.compile(r'^"?contexts"?[ \t]*:', re.MULTILINE)
_KEY: Final = re.compile(r"[a-z]+(\.[a-z0-9]+)+|acks|retries|debug|partitioner|interceptors|topics?|topology")
"""Any other "key" may be a piece of a secret whose line was broken."""


class ImportedContexts(NamedTuple):
    """The contexts of a file, and warnings about settings that were left out or do not work."""

    contexts: list[ClusterContext]
    warnings: list[str]


def context_of(name: str, settings: Mapping[str, str]) -> ClusterContext:
    """A context with a checked name and address. Paths become absolute, to work from any directory."""
    if not _NAME.fullmatch(name):
        raise invalid(
            f"{name!r} is not a valid context name", "Use up to 100 letters, digits, '.', '_' and '-'."
        )
    if not settings.get(ADDRESS):
        raise invalid(f"{ADDRESS} is not set", "Pass --bootstrap-server.")
    where = {key: settings[key] for key in (ADDRESS, "security.protocol") if key in settings}
    stored = {
        key: os.path.abspath(os.path.expanduser(value)) if key.endswith((".location", ".keytab")) else value
        for key, value in sorted(settings.items())
        if key != ADDRESS and value
    }
    with translated():
        return ClusterContext(name, Target(parse_settings(where, {})["bootstrap_servers"]).address, stored)


def usual_files() -> list[Path]:
    """The existing default files of rpk, kafkactl and kcat. Raises OperationError if there are none."""
    home = Path(os.path.expanduser("~"))
    places = [
        config_home() / "rpk/rpk.yaml",
        home / "Library/Application Support/rpk/rpk.yaml",
        config_home() / "kafkactl/config.yml",
        home / ".kafkactl/config.yml",
        Path(os.environ.get("KCAT_CONFIG") or home / ".config/kcat.conf"),
        home / ".config/kafkacat.conf",
    ]
    if found := [path for path in places if path.is_file()]:
        return found
    raise invalid("none of rpk, kafkactl and kcat has a file in its usual place", "Name a file.")


def import_file(path: Path, name: str | None, overrides: Mapping[str, str]) -> ImportedContexts:
    """Read the file of another tool. A context without a name is named after the file."""
    text = read_properties_text(path)
    if _OF_KAFKACTL.search(text):
        profiles = read_kafkactl_contexts(read_text(path))
    elif path.suffix.lower() in (".yaml", ".yml") or _OF_RPK.search(text):
        profiles = read_rpk_profiles(read_text(path))
    else:
        profiles = [("", parse_client_file(text, path))]
    if name is not None and len(profiles) > 1:
        raise invalid(f"--name: {path} has {len(profiles)} profiles", "Leave out --name.")
    imported = ImportedContexts([], [])
    for own_name, settings in profiles:
        kept = of_connections(settings)
        context = context_of(
            name or re.sub(r"[^\w.]+", "-", own_name or path.stem).strip("-."), {**kept, **overrides}
        )
        imported.contexts.append(context)
        if left := [key if _KEY.fullmatch(key) else "a line" for key in settings if key not in kept]:
            imported.warnings.append(
                f"{context.name}: ignored, because they are not connection settings: "
                f"{', '.join(dict.fromkeys(left))}"
            )
        try:
            Target(context.client_settings)
        except OperationError as error:
            imported.warnings.append(f"{context.name} needs `kraft context alter`: {error}")
    return imported
