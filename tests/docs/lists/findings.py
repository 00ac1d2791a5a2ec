"""The findings of `kraft doctor`, from a table that is compared with the rules' code."""

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

from kraft.admin.operations.cluster.diagnosis import CONSEQUENCES
from tests.docs.lists.markdown import as_code, generated_page, table
from tests.docs.snippets import ROOT

CONDITIONS = Path(__file__).with_suffix(".toml")
_NO_RULES = {"dead-letters", "transactional-id"}
"""A command, and a type of resource."""
_INTRODUCTION = """\
[Check cluster health](cluster.md#findings) explains the severities. The flags are those of `kraft doctor`,
with their defaults in parentheses."""


def page() -> str:
    """Raises ValueError if the table lacks a rule of the code, or has a rule that the code lacks."""
    parts = [_INTRODUCTION]
    described = set()
    for heading, rules in tomllib.loads(CONDITIONS.read_text(encoding="utf-8")).items():
        described |= {name for key in rules for name in key.split(", ")}
        rows = ((as_code(key.split(", ")), *cells) for key, cells in rules.items())
        parts += [f"## {heading}", table(("rule", "severity", "condition"), rows)]
    if wrong := sorted(_differences(described)):
        raise ValueError(f"{CONDITIONS} and the code differ in {wrong}")
    return generated_page("Findings of the doctor", "findings.toml", parts)


def _differences(described: set[str]) -> Iterator[str]:
    """A rule's name is a literal with hyphens, or a prefix and a state, such as `f"broker-{state}"`."""
    rule_files = (ROOT / "kraft/admin/operations/doctor").glob("*_rules.py")
    code = "".join(path.read_text(encoding="utf-8") for path in rule_files)
    literals = set(re.findall(r'"([a-z]+(?:-[a-z]+)+)"', code)) - _NO_RULES
    names = {*literals, *CONSEQUENCES}
    prefixes = tuple(re.findall(r'f"([a-z]+-)\{', code))
    yield from names - described
    yield from (name for name in described - names if not name.startswith(prefixes))
