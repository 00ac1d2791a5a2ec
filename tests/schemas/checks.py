"""Parses and compares schemas that are given as JSON values, and changes such values at random."""

import json
from collections.abc import Iterator
from copy import deepcopy
from random import Random
from typing import Any

from kraft.schemas.parsing import parse
from kraft.schemas.schema import Direction, Finding, Schema, SchemaType, Verdict

BACKWARD, FORWARD = Direction
_JUNK = [
    None,
    True,
    False,
    0,
    -1,
    1.5,
    1 << 40,
    "",
    "a\nb",
    "#",
    "#/0",
    "a.",
    "//[",
    "int",
    "union",
    [],
    [[]],
    [1],
    {},
    {"a": 1},
]


def parsed(form: SchemaType, schema: object, referenced: dict | None = None, **options: bool) -> Schema:
    others = {name: json.dumps(other) for name, other in (referenced or {}).items()}
    return parse(form, json.dumps(schema), others, **options)


def verdict(
    form: SchemaType, old: object, new: object, direction: Direction = BACKWARD, **options: bool
) -> Verdict:
    return parsed(form, new).check(parsed(form, old), direction, **options)


def rules(findings: tuple[Finding, ...]) -> list[str]:
    return [finding.rule for finding in findings]


def slots(value: Any) -> Iterator[tuple[Any, Any]]:
    """Each object or array inside a value, with each of its keys."""
    if isinstance(value, dict | list):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from slots(value[key])


def damaged(chance: Random, schema: object) -> object:
    """A copy in which one value is missing, is junk, or comes from another place."""
    root = [deepcopy(schema)]
    (owner, key), (other, other_key) = chance.choices(list(slots(root)), k=2)
    if chance.random() < 0.2 and owner is not root:
        del owner[key]
    else:
        owner[key] = deepcopy(chance.choice(_JUNK) if chance.random() < 0.7 else other[other_key])
    return root[0]
