"""A JSON Schema of a registry."""

from collections.abc import Mapping
from decimal import Decimal
from typing import Self

from kraft.schemas.json_schema.compatibility import JsonComparison
from kraft.schemas.json_schema.nodes import Node, flattened
from kraft.schemas.json_schema.parser import Parser
from kraft.schemas.json_text import one_line, print_json, quoted, read_json, with_sorted_keys
from kraft.schemas.limits import Budget, checked_size
from kraft.schemas.schema import Direction, InvalidSchemaError, Schema, Verdict


class JsonSchema(Schema):
    """A schema whose `$ref`s may name the referenced texts, or their `$id`s."""

    def __init__(self, text: str, referenced: Mapping[str, str], *, is_stored: bool = False) -> None:
        parser = Parser()
        for name, referenced_text in referenced.items():
            try:
                parser.add(name, referenced_text, is_stored=True)
            except InvalidSchemaError as error:
                raise InvalidSchemaError(f"in the reference {quoted(name)}: {error}") from None
        document, self._root = parser.add("", text, is_stored=is_stored)
        parser.link(is_stored=is_stored)
        if not is_stored:  # refuse a schema that is too complex to check documents
            parser.dynamic_scopes.resolved(self._root)
        parser.simplify()
        self._printed = print_json(document)
        checked_size(self._printed)
        budget = Budget()
        self._parts = flattened([self._root], budget)
        branches = (flattened([branch], budget) for part in self._parts for branch in part.branches)
        self._titles = tuple(dict.fromkeys(filter(None, map(_title, (self._parts, *branches)))))

    def printed(self) -> str:
        """The text without white space."""
        return self._printed

    def normalized(self) -> str:
        """The text with the keys of each object in order."""
        return print_json(with_sorted_keys(read_json(self._printed, Decimal, Budget())))

    def record_names(self) -> tuple[str, ...]:
        """The title of the schema, and the titles of a union's branches."""
        return self._titles

    def field_names(self) -> tuple[str, ...]:
        """The properties of the schema, with those of its `allOf` and its `$ref`."""
        return tuple(
            dict.fromkeys(name for part in self._parts for name in part.keywords.get("properties", ()))
        )

    def check(self, old: Self, direction: Direction, *, lenient: bool = False) -> Verdict:
        """Check this schema as the successor of `old`. With `lenient`, properties may come and go."""
        reader, writer = (self, old) if direction == Direction.BACKWARD else (old, self)
        name = one_line(_title(self._parts)) or "$"
        return JsonComparison(direction, lenient=lenient).verdict(name, reader._root, [writer._root])


def _title(parts: tuple[Node, ...]) -> str:
    return next((part.title for part in parts if part.title), "")
