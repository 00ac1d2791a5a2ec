"""What all formats of schemas have in common."""

from abc import ABC, abstractmethod
from enum import StrEnum
from typing import Self

from msgspec import Struct


class SchemaType(StrEnum):
    """A format, by its name in Confluent's API."""

    AVRO = "AVRO"
    JSON = "JSON"
    PROTOBUF = "PROTOBUF"


class InvalidSchemaError(ValueError):
    """A text is no valid schema, or exceeds a limit. The message is one line."""


class MissingExtraError(ImportError):
    """A format needs a library that is not installed. The message says what to install."""


class Direction(StrEnum):
    """Which of two versions must read the other's data."""

    BACKWARD = "BACKWARD"
    """The new version reads old data."""
    FORWARD = "FORWARD"
    """The old version reads new data."""


class Finding(Struct, frozen=True):
    """One difference between two versions that matters to a reader."""

    field: str
    """The place, such as `Order.lines.price`."""
    rule: str
    """The rule's name, such as `READER_FIELD_MISSING_DEFAULT_VALUE`."""
    problem: str
    remedy: str
    """A change of the new version that would pass."""

    def __str__(self) -> str:
        return f"{self.field}: {self.problem} ({self.rule}). {self.remedy}"


class Verdict(Struct, frozen=True):
    """The result of a check. Without refusals, the versions are compatible."""

    refusals: tuple[Finding, ...] = ()
    warnings: tuple[Finding, ...] = ()
    """Changes that the rules allow, but that alter values."""


class Schema(ABC):
    """A valid schema, with its references resolved."""

    @abstractmethod
    def printed(self) -> str:
        """The text that a registry stores. Parsing and printing this text gives the same text."""

    @abstractmethod
    def normalized(self) -> str:
        """The printed text in a fixed order. Spellings of one schema have the same normalized text."""

    @abstractmethod
    def record_names(self) -> tuple[str, ...]:
        """The full names that the record name strategies can give to this schema's values."""

    @abstractmethod
    def field_names(self) -> tuple[str, ...]:
        """The names of the fields at the top level of this schema's values."""

    @abstractmethod
    def check(self, old: Self, direction: Direction, *, lenient: bool = False) -> Verdict:
        """Check this schema as the successor of `old`. `lenient` is Confluent's policy for JSON Schema."""
