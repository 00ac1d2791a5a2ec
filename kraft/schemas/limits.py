"""Limits on schemas, and on the work that a schema causes. Work is counted, so all machines agree."""

from typing import Final

from kraft.schemas.schema import InvalidSchemaError

MAX_SCHEMA_BYTES: Final = 1 << 20
MAX_REFERENCED_BYTES: Final = 4 << 20
"""The size of all texts that a schema refers to, directly or indirectly."""
MAX_NESTING: Final = 128
"""Levels of objects and arrays in a JSON text."""
MAX_NAME_LENGTH: Final = 500
"""Characters of a full name in Avro, or of an `$id`. Inner names repeat the outer names."""
MAX_STEPS: Final = 1_000_000
"""The work of one parse or check. A step takes roughly a microsecond."""


class TooComplexError(InvalidSchemaError):
    """A parse or a check has used up its budget."""

    def __init__(self) -> None:
        super().__init__("the schema is too complex")


class Budget:
    """Counts the steps of one parse or check."""

    def __init__(self) -> None:
        self._left = MAX_STEPS

    def spend(self, steps: int) -> None:
        """Count steps; raises TooComplexError beyond the limit."""
        self._left -= steps
        if self._left < 0:
            raise TooComplexError


def checked_size(text: str) -> int:
    """The bytes of a text in UTF-8; raises InvalidSchemaError if a registry cannot store the text."""
    try:
        size = len(text[: MAX_SCHEMA_BYTES + 1].encode())
    except UnicodeEncodeError:
        raise InvalidSchemaError("the schema has half of a surrogate pair") from None
    if size > MAX_SCHEMA_BYTES:
        raise InvalidSchemaError(f"the schema is larger than {MAX_SCHEMA_BYTES} bytes")
    return size
