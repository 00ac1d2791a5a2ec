"""The registry's values. Their JSON has the field names of Confluent's API, and is stored too."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Final, NamedTuple

from msgspec import Struct

LATEST: Final = -1
MAX_NUMBER: Final = 2**31 - 1
"""The highest id and version."""

Rule = dict[str, str | bool | list[str] | dict[str, str] | None]
RuleSet = dict[str, list[Rule] | str | None]
"""Lists of rules by their kind. Clients execute the rules."""


class Metadata(Struct, frozen=True, omit_defaults=True):
    """The annotations of a data contract."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None


class Reference(Struct, frozen=True, order=True):
    """A version that a schema uses under `name`. A subject without a context is in the schema's context."""

    name: str
    subject: str
    version: int


class Content(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """Everything that an id stands for. `schema` is the text."""

    schema_type: str
    schema: str
    references: tuple[Reference, ...] = ()
    metadata: Metadata | None = None
    rule_set: RuleSet | None = None


class Forms(Struct, frozen=True):
    """Digests of a text's printed and normalized forms, by which lookups find other spellings."""

    printed: str
    normalized: str
    record_names: tuple[str, ...] = ()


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


class Config(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """The config of a scope. A field that is None is inherited, except for `alias`."""

    compatibility_level: str | None = None
    compatibility_policy: str | None = None
    compatibility_group: str | None = None
    normalize: bool | None = None
    alias: str | None = None
    default_metadata: Metadata | None = None
    override_metadata: Metadata | None = None
    default_rule_set: RuleSet | None = None
    override_rule_set: RuleSet | None = None

    def given(self) -> dict[str, Any]:
        """The fields that are set."""
        return {
            name: value for name in Config.__struct_fields__ if (value := getattr(self, name)) is not None
        }
