"""The tables of `kraft configs`."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cli.terminal.tables import Block, Cell, Heading, Styled, Table
from kraft.admin.operations.configs.changes import HIDDEN, ConfigPlan
from kraft.admin.operations.configs.comparison import ConfigComparison
from kraft.admin.operations.configs.reading import ConfigList, DescribedConfig
from kraft.admin.operations.units import format_duration, format_size

_LISTED_HOLDERS: Final = 3
"""The maximum number of resources that are listed beside a key's most common value."""


def config_table(configs: Iterable[DescribedConfig]) -> Table:
    """A row for each key. Values come last, because a value may be very long."""
    rows = (
        (
            config.key,
            Styled(config.source, "dim" if config.is_default else ""),
            _value(config.key, config.value, config.sensitive),
        )
        for config in configs
    )
    return Table(("key", "source", "value"), rows, "No settings. Add --all to see the defaults.")


def configs_view(found: ConfigList) -> Iterator[Block]:
    """A section for each resource, with the documentation that was asked for."""
    if not found.resources:
        yield f"No {found.scope} has configs."
    for resource in found.resources:
        yield Heading(found.scope.label(resource.name))
        yield config_table(resource.configs)
        for config in resource.configs:
            if config.documentation:
                yield Heading(config.key + (" (read-only)" if config.read_only else ""))
                yield " ".join(config.documentation.split())


def comparison_table(comparison: ConfigComparison) -> Table:
    """A row for each value of each key, and for a default that no resource has."""
    rows: list[tuple[Cell, ...]] = []
    for difference in comparison.differences:
        key = Styled(
            difference.key, "yellow" if len(difference.variants) > 1 and not difference.is_identity else ""
        )
        for variant in difference.variants:
            value = _value(difference.key, variant.value, difference.sensitive)
            if variant.is_default:
                value = Styled(f"{value.text}, the default", "dim")
            if len(comparison.names) > 1 and len(variant.names) == len(comparison.names):
                holders: Sequence[str] = ["(all)"]
            elif variant is difference.variants[0] and len(variant.names) > _LISTED_HOLDERS:
                holders = [f"({len(variant.names):,} others)"]
            else:
                holders = variant.names
            rows += ((key, holder or None, value) for holder in holders)
        if difference.default and not any(variant.is_default for variant in difference.variants):
            rows.append(
                (
                    Styled(difference.key, "dim"),
                    Styled("(default)", "dim"),
                    Styled(_value(difference.key, difference.default).text, "dim"),
                )
            )
    return Table(("key", comparison.scope.value, "value"), rows, "No differences.")


def change_table(plan: ConfigPlan) -> Table:
    """A row for each changed key."""
    rows = (
        (
            plan.scope.label(change.name),
            change.key,
            _value(change.key, change.before, change.sensitive),
            Styled("(inherited)", "dim")
            if change.after is None
            else _value(change.key, change.after, change.sensitive),
        )
        for change in plan.changes
    )
    return Table(("resource", "key", "before", "after"), rows)


def _value(key: str, value: str | None, sensitive: bool = False) -> Styled:
    """A value, with a large number also as a duration or a size."""
    if sensitive or not value:
        return Styled(HIDDEN if sensitive else "-", "dim")
    if value.isdecimal() and 4 < len(value) < 16 and key.endswith((".ms", ".bytes")):
        return Styled(f"{value} ({(format_duration if key.endswith('.ms') else format_size)(int(value))})")
    return Styled(value)
