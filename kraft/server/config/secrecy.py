"""Keeps secrets out of process lists, and out of the lines about a configuration's mistakes."""

from __future__ import annotations

from kraft.credentials.secret_keys import is_secret_key, variable_of
from kraft.server.config.reader import SettingsReader
from kraft.server.config.setting import SettingSource
from metadata.configs.foreign_keys import find_broker_key


def guard_secrets(reader: SettingsReader) -> None:
    """Warn of secrets on the command line, and refuse the lines of a broken secret without quoting them.

    Without its backslashes, each further line of a private key or a JAAS entry reads as an unknown key.
    """
    secret_above = None
    for name, setting in list(reader.given.items()):
        key = find_broker_key(name)
        if key is None and secret_above and setting.source is SettingSource.FILE and "." not in name:
            reader.withhold(
                name,
                secret_above,
                f"{setting.origin} has no known key, and may be a part of this value. End each line of a "
                "value but the last with a backslash",
            )
            continue
        secret_above = name if key is not None and key.sensitive else None
        if setting.origin == "--set" and is_secret_key(name) and not setting.written:
            advice = f"Use a file, or set {variable_of(name)}"
            reader.warn(name, f"every user of this machine can read a command line. {advice}")
