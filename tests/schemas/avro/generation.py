"""Makes Avro schemas, and random pairs of similar schemas. Some of the random schemas are invalid."""

from copy import deepcopy
from random import Random
from typing import Any

from kraft.schemas.avro.types import PRIMITIVES
from tests.schemas.checks import slots

_VALUES = [
    None,
    True,
    0,
    1 << 40,
    -0.0,
    1.5,
    1e7,
    1.25e-4,
    0.001,
    "A",
    "NaN",
    "2.50",
    "é😀\x1f\\u00ab/*",
    [],
    {},
    [1],
    {"b": 1, "a": 2},
]
_DEFAULTS = {"null": None, "boolean": True, "int": 1, "long": 1 << 40, "float": "-Infinity", "double": 1e10}
_NAMES = [*"ABCDEFGH", "Größe", "x.A", "y.z.B", "x.map"]


def record(name: str = "Order", /, **types: object) -> dict[str, Any]:
    return {
        "type": "record",
        "name": name,
        "fields": [{"name": key, "type": kind} for key, kind in types.items()],
    }


def enum(symbols: str, **more: object) -> dict[str, Any]:
    return {"type": "enum", "name": "State", "symbols": list(symbols), **more}


REFERENCED = record("lib.Money", state=enum("AB"))


def random_type(chance: Random, names: list[str], depth: int = 3) -> Any:
    inner = ["record", "record", "record", "union", "union", "array", "map"] * depth
    match kind := chance.choice(["plain"] * 4 + ["logical", "name", "enum", "fixed", *inner]):
        case "plain":
            return chance.choice(PRIMITIVES)
        case "name":
            return chance.choice([*names, "lib.Money", "lib.State"])
        case "union":
            branches = [random_type(chance, names, depth - 1) for _ in range(chance.randint(1, 3))]
            return [branch for branch in branches if not isinstance(branch, list)]
        case "logical":
            return _decorated(chance, {"type": chance.choice(PRIMITIVES)}, logicalType=["date", "decimal"])
        case "array" | "map":
            key = "items" if kind == "array" else "values"
            return _decorated(chance, {"type": kind, key: random_type(chance, names, depth - 1)})
    names.append(name := chance.choice([unused for unused in _NAMES if unused not in names] or _NAMES))
    if kind == "record":
        content = {
            "fields": [
                _field(chance, field_name, names, depth - 1) for field_name in chance.sample("abcd", 2)
            ]
        }
    else:
        content = {"symbols": ["A", *chance.sample("BCD", 2)]} if kind == "enum" else {"size": 2}
    schema = {
        "type": "error" if kind == "record" and chance.random() < 0.1 else kind,
        "name": name,
        **content,
    }
    return _decorated(
        chance, schema, namespace=["", "x", "y.z"], aliases=[chance.sample(_NAMES, 4)], default=["A"]
    )


def _field(chance: Random, name: str, names: list[str], depth: int) -> dict[str, Any]:
    field = {"name": name, "type": random_type(chance, names, depth)}
    if chance.random() < 0.05:
        field["default"] = deepcopy(chance.choice(_VALUES))
    elif str(field["type"]) in PRIMITIVES and chance.random() < 0.5:
        field["default"] = _DEFAULTS.get(field["type"], "ÿ")
    return _decorated(chance, field, order=["ascending", "IGNORE"], aliases=[[], *map(list, "aefg")])


def _decorated(chance: Random, schema: dict[str, Any], **choices: list) -> dict[str, Any]:
    choices |= {"doc": _VALUES, "z": _VALUES, "connect.name": _VALUES}
    more = {
        key: deepcopy(chance.choice(options)) for key, options in choices.items() if chance.random() < 0.25
    }
    entries = list((schema | more).items())
    return dict(chance.sample(entries, len(entries)))


def random_pair(chance: Random) -> tuple[Any, Any]:
    names: list[str] = []
    old = random_type(chance, names)
    root = {"items": deepcopy(old)}
    for _ in range(chance.randint(1, 4)):
        owner, key = chance.choice(list(slots(root)))
        match key, value := owner[key]:
            case "name", _:
                owner[key] = chance.choice("abe" if value in "abcde" else _NAMES)
                owner["aliases"] = chance.choice([[value], []])
            case "fields", _ if chance.random() < 0.5:
                value.append(_field(chance, "e", names, 0))
            case _, [_, *_] if chance.random() < 0.7:
                chance.choice([value.pop, value.reverse])()
            case "size", _:
                owner[key] = 3
            case "type" | "items" | "values", _ if value not in (
                "record",
                "error",
                "enum",
                "fixed",
                "array",
                "map",
            ):
                owner[key] = chance.choice(
                    [["null", value], random_type(chance, names, 0), "double", "bytes"]
                )
    return old, root["items"]
