"""The registry's values. Their JSON has the field names of Confluent's API, and is stored too."""

from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from kafkawire.private.registry_values import MAX_NUMBER, Config, Content, Metadata, Reference, RuleSet

__all__ = [
    "LATEST",
    "MAX_NUMBER",
    "Config",
    "Content",
    "Forms",
    "Metadata",
    "Mode",
    "Reference",
    "RuleSet",
    "SchemaId",
    "Source",
    "StoredSchema",
    "Version",
]

LATEST: Final = -1


class Forms(Struct, frozen=True, omit_defaults=True):
    """Digests of a text's printed and normalized forms, by which lookups find other spellings."""

    printed: str
    normalized: str
    record_names: tuple[str, ...] = ()
    resolved: str = ""
    """For Avro with references: the normalized form with the referenced types written out."""


class SchemaId(NamedTuple):
    """Each context has its own ids."""

    context: str
    number: int


class StoredSchema(Struct, frozen=True):
    """A schema with an id. It exists for as long as a version has the id."""

    content: Content
    guid: str
    forms: Forms


class Version(Struct, frozen=True):
    """A version of a subject. `offset` is that of its newest record."""

    subject: str
    number: int
    schema_id: SchemaId
    is_deleted: bool = False
    offset: int = -1


class Source(Struct, frozen=True):
    """The input of a parser. `referenced` has names and texts, dependencies first."""

    schema_type: str
    text: str
    referenced: tuple[tuple[str, str], ...] = ()


class Mode(StrEnum):
    """The changes that a scope takes."""

    READWRITE = "READWRITE"
    READONLY = "READONLY"
    READONLY_OVERRIDE = "READONLY_OVERRIDE"
    """Read-only, whatever the modes of narrower scopes are."""
    IMPORT = "IMPORT"
