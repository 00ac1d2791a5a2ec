"""The values and names that a registry shares with the readers of other registries.

Their JSON has the field names of Confluent's API, and is stored too.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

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


class Config(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """The config of a scope. A field that is None is inherited, except for `alias`."""

    compatibility_level: str | None = None
    compatibility_policy: str | None = None
    compatibility_group: str | None = None
    normalize: bool | None = None
    alias: str | None = None
    validate_new_schemas: bool | None = None
    default_metadata: Metadata | None = None
    override_metadata: Metadata | None = None
    default_rule_set: RuleSet | None = None
    override_rule_set: RuleSet | None = None

    def given(self) -> dict[str, Any]:
        """The fields that are set."""
        return {
            name: value for name in Config.__struct_fields__ if (value := getattr(self, name)) is not None
        }


def context_of(scope: str) -> str:
    """The context of a checked name."""
    return scope[: scope.find(":", 1) + 1] if scope.startswith(":.") else ""


def bare(scope: str) -> str:
    """A checked name without its context. Empty for a context."""
    return scope[len(context_of(scope)) :]


def qualified(name: str, context: str = "") -> str:
    """The one spelling of a name. A name without a context of its own is in `context`."""
    if not name.startswith(":."):
        return context + name
    while name == ":." or name.startswith(":.:"):
        name = name[3:]
    return f"{name}:" if name.startswith(":.") and not context_of(name) else name
