"""The values and names that a registry shares with the readers of other registries.

Their JSON has the field names of Confluent's API, and is stored too.
"""

from typing import Any, Final

from msgspec import Struct, ValidationError, convert

MAX_NUMBER: Final = 2**31 - 1
"""The highest id and version."""

Rule = dict[str, str | bool | list[str] | dict[str, str] | None]
RuleSet = dict[str, list[Rule] | str | None]
"""Lists of rules by their kind. Clients execute the rules."""
GivenRuleSet = dict[str, Any]
"""A rule set as a client or another registry sends it. `make_storable` turns that into a RuleSet."""

_RULE_LISTS: Final = ("domainRules", "migrationRules", "encodingRules")
_RULE_FIELDS: Final = (
    *("name", "doc", "kind", "mode", "type", "tags", "params", "expr"),
    *("onSuccess", "onFailure", "disabled"),
)


def make_storable(rule_set: GivenRuleSet | None) -> None:
    """Drop the unknown fields that a RuleSet cannot hold, such as Java's `"empty": false`.

    Raises ValueError for a known field of the wrong type, since dropping that field could disable a rule.
    """
    if rule_set is None:
        return
    for rules in (rules for rules in rule_set.values() if isinstance(rules, list)):
        for rule in (rule for rule in rules if isinstance(rule, dict)):
            if isinstance(rule.get("params"), dict):
                _make_texts(rule["params"])
            _drop_misfits(rule, Rule, _RULE_FIELDS)
    _drop_misfits(rule_set, RuleSet, _RULE_LISTS)


def _drop_misfits(fields: dict[str, Any], shape: Any, known: tuple[str, ...]) -> None:
    for name, value in list(fields.items()):
        try:
            convert({name: value}, shape)
        except ValidationError:
            if name in known:
                raise ValueError(f"`{name}` of the rule set has the wrong type") from None
            del fields[name]


def _make_texts(entries: dict[str, Any]) -> None:
    """Confluent's registry takes an integer or a boolean for its text."""
    entries.update({name: str(value).lower() for name, value in entries.items() if isinstance(value, int)})


class Metadata(Struct, frozen=True, omit_defaults=True):
    """The annotations of a data contract."""

    tags: dict[str, list[str]] | None = None
    properties: dict[str, Any] | None = None
    """Only texts."""
    sensitive: list[str] | None = None

    def __post_init__(self) -> None:
        _make_texts(self.properties or {})
        for name, value in (self.properties or {}).items():
            if not isinstance(value, str):
                raise ValueError(f"the property {name[:100]!r} needs a text")  # noqa: TRY004 - bad input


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
    default_rule_set: GivenRuleSet | None = None
    override_rule_set: GivenRuleSet | None = None
    validate_fields: bool | None = None

    def __post_init__(self) -> None:
        make_storable(self.default_rule_set)
        make_storable(self.override_rule_set)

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
