"""A setting as the user wrote it, and the error for wrong settings."""

from enum import Enum, auto

import msgspec


class ConfigError(Exception):
    """The mistakes in a configuration, one line each. A warning may explain a mistake."""

    def __init__(self, *mistakes: str, warnings: tuple[str, ...] = ()) -> None:
        super().__init__("\n".join(mistakes))
        self.mistakes = mistakes
        self.warnings = warnings


class SettingSource(Enum):
    """The source of a setting: a file, a variable or a flag."""

    FILE = auto()
    KAFKA_VARIABLE = auto()
    KRAFT_VARIABLE = auto()
    FLAG = auto()
    STRAY_VARIABLE = auto()
    """A `KAFKA_…` variable that is meant for other software. The variable's name stands in for a key."""


class Setting(msgspec.Struct, frozen=True):
    """The text of a value and its origin: `server.properties:12`, `KRAFT_NODE_ID` or `--node-id`."""

    text: str
    origin: str
    source: SettingSource = SettingSource.FLAG
    repeats: str | None = None
    """The origin of an earlier line with the same key in the same file."""
    unreadable: str | None = None
    """The reason if the line breaks the file's syntax."""
    written: str | None = None
    """The text with its references, if a config provider has resolved them."""
    warning: str | None = None
    """A doubt about the value, which the node logs at its start."""

    def __repr__(self) -> str:
        return f"<setting at {self.origin}>"  # the text may be a secret
