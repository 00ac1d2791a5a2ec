"""An Avro schema of a registry."""

from collections.abc import Mapping
from typing import Self

from kraft.schemas.avro.compatibility import AvroComparison
from kraft.schemas.avro.parser import Parser
from kraft.schemas.avro.printing import print_avro
from kraft.schemas.avro.types import branch_name, short_name
from kraft.schemas.json_text import quoted
from kraft.schemas.limits import Budget, checked_size
from kraft.schemas.schema import Direction, InvalidSchemaError, Schema, Verdict


class AvroSchema(Schema):
    """A schema that may use each type that the referenced texts define."""

    def __init__(self, text: str, referenced: Mapping[str, str], *, is_stored: bool = False) -> None:
        parser = Parser(Budget())
        for name, referenced_text in referenced.items():
            try:
                parser.parse(referenced_text, is_stored=True)
            except InvalidSchemaError as error:
                raise InvalidSchemaError(f"in the reference {quoted(name)}: {error}") from None
        self._referenced = tuple(parser.named)
        self._types = parser.parse(text, is_stored=is_stored)
        self._printed = print_avro(self._types, self._referenced, sorts=False)
        checked_size(self._printed)

    def printed(self) -> str:
        """The text as Java prints it."""
        return self._printed

    def normalized(self) -> str:
        """The text with sorted properties and aliases. Fields, symbols and branches keep their order."""
        return print_avro(self._types, self._referenced, sorts=True)

    def resolved(self, *, normalize: bool = False) -> str:
        """The text with the referenced types written out. Raises InvalidSchemaError beyond a limit."""
        text = print_avro(self._types, (), sorts=normalize)
        checked_size(text)
        return text

    def record_names(self) -> tuple[str, ...]:
        """The name of the type, or the names in a union."""
        root = self._types.root
        names = map(branch_name, root if isinstance(root, list) else [root])
        return tuple(name for name in names if name in self._types.named)

    def field_names(self) -> tuple[str, ...]:
        """The fields of a record."""
        root = self._types.expand(self._types.root)
        return tuple(field["name"] for field in root.get("fields", ()))

    def check(self, old: Self, direction: Direction, *, lenient: bool = False) -> Verdict:  # noqa: ARG002
        """Check this schema as the successor of `old`."""
        reader, writer = (self, old) if direction == Direction.BACKWARD else (old, self)
        name = short_name(self._types.expand(self._types.root).get("name", "$"))
        roots = reader._types.root, writer._types.root
        return AvroComparison(reader._types, writer._types, direction).verdict(name, *roots)
