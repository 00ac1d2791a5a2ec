"""Makes JSON Schemas, random pairs of similar schemas, and documents that tell such schemas apart."""

from copy import deepcopy
from itertools import product
from random import Random
from typing import Any

DRAFT_4, DRAFT_6, DRAFT_7 = (f"http://json-schema.org/draft-0{number}/schema#" for number in "467")
DRAFT_2019, DRAFT_2020 = (f"https://json-schema.org/draft/{date}/schema" for date in ("2019-09", "2020-12"))
INTEGER, NUMBER, STRING, NULL = ({"type": kind} for kind in ("integer", "number", "string", "null"))

_SCALARS = [None, True, False, -1, 0, 1, 2, 3, 4, 0.5, 1.5, "", "a", "b", "ab", "abc"]
_INNER = [None, 0, 1, 1.5, "a", "abc", [], [1], {}, {"a": 1}]
DOCUMENTS = [
    *_SCALARS,
    *([], {}, [1, 1, 1], [1, "a", None], {"a": 1, "b": 1, "c": 1}),
    *([item] for item in _INNER),
    *({name: value} for name in ("a", "b", "ab", "c") for value in _INNER),
    *(document for a, b in product((1, "a", None), repeat=2) for document in ([a, b], {"a": a, "b": b})),
]
_THEMES = {
    "number": "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf",
    "string": "minLength maxLength pattern",
    "array": "items items prefixItems prefixItems minItems maxItems uniqueItems contains unevaluatedItems",
    "object": "properties " * 4 + "required additionalProperties " * 3 + "patternProperties minProperties "
    "maxProperties propertyNames dependentRequired dependentSchemas unevaluatedProperties",
}
_GENERAL = "type enum const anyOf anyOf oneOf allOf not if then else"


def opened(*required: str, **properties: object) -> dict[str, Any]:
    return {"type": "object", "properties": properties, "required": list(required)}


def closed(*required: str, **properties: object) -> dict[str, Any]:
    return opened(*required, **properties) | {"additionalProperties": False}


class _Generator:
    def __init__(self, chance: Random) -> None:
        self.chance = chance
        self.made: list[tuple[dict, str]] = []

    def schema(self, depth: int, theme: str = "") -> Any:
        if depth < 0 or (depth < 2 and self.chance.random() < 0.4):
            return self.chance.choice(
                [True, False, False, INTEGER, STRING, NUMBER, {} if theme else {"$ref": "#"}]
            )
        theme = theme or self.chance.choice([*_THEMES, "object"])
        schema = {"type": theme} if self.chance.random() < 0.6 else {}
        self.made.append((schema, theme))
        for _ in range(self.chance.randint(1, depth + 1)):
            self.change(schema, theme, depth)
        return schema

    def change(self, schema: dict, theme: str, depth: int) -> None:
        keys = self.chance.choice([_THEMES[theme], _THEMES[theme], _GENERAL, " ".join(schema) or "type"])
        key = self.chance.choice(keys.split())
        for keyword in ("if", key) if key in ("then", "else") and "if" not in schema else (key,):
            schema[keyword] = self._value(keyword, theme, depth - 1)

    def _value(self, key: str, theme: str, depth: int) -> Any:
        def some(choices: Any) -> list:
            return self.chance.sample(choices, self.chance.randint(1, 2))

        match key:
            case "type":
                return some([*_THEMES, "integer", "null", "boolean"])
            case "enum":
                return some(_SCALARS[1:]) + some([None, [], {"a": 1}])[1:]
            case "const":
                return self.chance.choice(_SCALARS)
            case "pattern":
                return self.chance.choice(["^a", "b$"])
            case "uniqueItems":
                return self.chance.random() < 0.7
            case "required":
                return some("ab")
            case "dependentRequired":
                return {name: some("abc") for name in some("ab")}
            case "dependentSchemas":
                return {name: self.schema(depth, theme) for name in some("ab")}
            case "properties" | "patternProperties":
                names = "ab" if key == "properties" else ["^a", "b$", "^(?!a)"]
                return {pattern: self.schema(depth) for pattern in some(names)}
            case "prefixItems":
                return [self.schema(depth) for _ in some("ab")]
            case "anyOf" | "oneOf" | "allOf":
                return [self.schema(depth, theme) for _ in range(self.chance.randint(1, 3))]
            case "not" | "if" | "then" | "else":
                return self.schema(depth, theme)
            case _ if key in _THEMES["number"]:
                return self.chance.choice([0.5, 1, 1.5, 2, 3])
        return self.chance.randint(0, 2) if key.startswith(("min", "max")) else self.schema(depth)


def random_pair(chance: Random) -> tuple[Any, Any]:
    generator = _Generator(chance)
    old = deepcopy(new := generator.schema(2))
    for schema, theme in chance.choices(generator.made, k=chance.randint(1, 2)):
        generator.change(schema, theme, 1)
    return {"$schema": DRAFT_2020, **old}, {"$schema": DRAFT_2020, **new}
