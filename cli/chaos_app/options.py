"""The command line of `kraft chaos app`."""

from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path

import msgspec

from cli.commands.records.input_records import InputFormat


class Guarantee(StrEnum):
    """The values of `--guarantee`. With AT_LEAST_ONCE, repeated records are only counted."""

    AT_LEAST_ONCE = "at-least-once"
    EXACTLY_ONCE = "exactly-once"


class Compared(StrEnum):
    """The values of `--compare`: all records, or the last value of each key."""

    ALL = "all"
    LAST = "last"


class ComparisonOptions(msgspec.Struct, frozen=True, kw_only=True):
    """What counts as the same result. The clean runs decide whatever these options leave open."""

    guarantee: Guarantee = Guarantee.AT_LEAST_ONCE
    compared: Compared | None = None
    ignored: frozenset[str] = frozenset()
    is_unordered: bool = False
    dead_letters: tuple[str, ...] = ()


class InputOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The file of each input topic, and the flags with which `kraft produce` reads the files."""

    files: Mapping[str, Path]
    form: InputFormat = InputFormat.AUTO
    key_field: str | None = None
    key_format: str | None = None
    value_format: str | None = None


class TrialOptions(msgspec.Struct, frozen=True, kw_only=True):
    """`check` and `reset` are shell commands. `run_seconds` limits each run. Port 0 opens no fixed port.

    `words` is the whole command line, from which a finding makes the command that repeats it.
    """

    command: tuple[str, ...]
    inputs: InputOptions
    outputs: tuple[str, ...]
    check: str | None
    reset: str | None
    comparison: ComparisonOptions
    faults: tuple[str, ...]
    keeps_going: bool
    run_seconds: float
    out: Path | None
    partitions: int
    files: tuple[Path, ...]
    port: int
    registry_port: int | None
    assignments: tuple[str, ...]
    words: tuple[str, ...]
