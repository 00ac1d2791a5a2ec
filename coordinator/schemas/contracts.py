"""The metadata and rules of data contracts, which a version inherits from its predecessor and its config."""

from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.values import Config, Content, Metadata, RuleSet

VERSION_PROPERTY: Final = "confluent:version"
"""Makes a version differ from an earlier version with the same text."""
RESERVED_PROPERTY: Final = "confluent:reserved"
"""Names that no field may have, with commas between them."""
MAX_BYTES: Final = 64 << 10


def check_size(value: object) -> None:
    """Raise RegistryError if a config, or metadata and rules, are too large."""
    if len(msgspec.json.encode(value)) > MAX_BYTES:
        raise RegistryError(
            Code.TOO_LARGE, f"A config, or metadata and rules, may have at most {MAX_BYTES} bytes."
        )


def properties_of(content: Content) -> dict[str, str]:
    """The properties in a schema's metadata."""
    return (content.metadata.properties if content.metadata else None) or {}


def stated_version(content: Content) -> str | None:
    """The value of VERSION_PROPERTY."""
    return properties_of(content).get(VERSION_PROPERTY)


def reserved_field_refusals(content: Content, fields: Collection[str], previous: Content | None) -> list[str]:
    """The check of `validateFields`: a reserved name stays reserved, and no field has such a name."""
    reserved = _reserved_names(content)
    earlier = _reserved_names(previous) if previous else set()
    return [
        *(
            f"The new schema has the reserved field {name[:200]} removed from {RESERVED_PROPERTY}."
            for name in sorted(earlier - reserved)
        ),
        *(
            f"The new schema has a field that conflicts with the reserved field {name[:200]}."
            for name in sorted(reserved.intersection(fields))
        ),
    ]


def _reserved_names(content: Content) -> set[str]:
    return {name.strip() for name in properties_of(content).get(RESERVED_PROPERTY, "").split(",")} - {""}


def inherited(content: Content, previous: Content | None, config: Config) -> Content:
    """The content with the metadata and rules that a new version gets.

    Three layers are merged, and a later layer wins: the config's defaults, the content's own metadata or
    rules, and the config's overrides. Absent metadata or rules come from `previous`.
    """
    metadata = content.metadata
    rules = content.rule_set
    if previous is not None:
        metadata = previous.metadata if metadata is None else metadata
        rules = previous.rule_set if rules is None else rules
    return replace(
        content,
        metadata=_merged_metadata(config.default_metadata, metadata, config.override_metadata),
        rule_set=_merged_rules(config.default_rule_set, rules, config.override_rule_set),
    )


def numbered(content: Content, number: int) -> Content:
    """The content with its version among its properties."""
    stamp = Metadata(properties={VERSION_PROPERTY: str(number)})
    return replace(content, metadata=_merged_metadata(content.metadata, stamp))


def has_same_contract(one: Content, other: Content) -> bool:
    """Whether metadata and rules are equal, apart from empty fields and VERSION_PROPERTY."""
    return _comparable_contract(one) == _comparable_contract(other)


def _comparable_contract(content: Content) -> object:
    rules = {
        kind: [{name: field for name, field in rule.items() if field} for rule in value]
        if isinstance(value, list)
        else value
        for kind, value in (content.rule_set or {}).items()
        if value
    }
    return numbered(content, 0).metadata, rules


def _merged_metadata(*layers: Metadata | None) -> Metadata | None:
    given = [layer for layer in layers if layer is not None]
    if not given:
        return None
    return Metadata(
        {path: sorted(tags) for layer in given for path, tags in (layer.tags or {}).items()} or None,
        {name: text for layer in given for name, text in (layer.properties or {}).items()} or None,
        sorted({name for layer in given for name in layer.sensitive or ()}) or None,
    )


def _merged_rules(*layers: RuleSet | None) -> RuleSet | None:
    """A later rule replaces an earlier rule of the same name."""
    merged: RuleSet = {}
    for kind, value in (item for layer in layers for item in (layer or {}).items()):
        earlier = merged.get(kind)
        if isinstance(value, list) and isinstance(earlier, list):
            names = {str(rule.get("name")) for rule in value}
            merged[kind] = [*(rule for rule in earlier if str(rule.get("name")) not in names), *value]
        elif value is not None:
            merged[kind] = value
    return None if all(layer is None for layer in layers) else merged
