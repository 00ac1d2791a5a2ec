"""Validates the rows of SQLModel's table models.

pydantic leaves a model with its own `__init__` to that method, and the `__init__` of a table model checks
nothing: a Decimal would arrive as text. Only `model_validate` applies the declared types.
"""

from collections.abc import Iterator
from typing import Any

from kraft.sdk.aliases import models_in
from kraft.sdk.record_types import stored_name
from kraft.sdk.round_trip import parts_of


class TableModels:
    """The table models in a core `schema`, at any depth."""

    def __init__(self, schema: object) -> None:
        self._models = tuple(model for model in models_in(schema) if model.model_config.get("table"))

    def validated[T](self, value: T) -> T:
        """Give the rows in a decoded value their declared types; raises pydantic's ValidationError."""
        if self._models:
            for row in self._rows(value):
                model = type(row)
                fields = vars(row)
                given = {
                    stored_name(model, name, name): fields[name]
                    for name in model.model_fields
                    if name in fields
                }
                checked = vars(model.model_validate(given, strict=False))
                fields.update({name: checked[name] for name in model.model_fields})
        return value

    def check_loaded(self, value: object) -> None:
        """Raise ValueError for a row with an expired field, which pydantic would leave out."""
        if self._models:
            for row in self._rows(value):
                if missing := [name for name in type(row).model_fields if name not in vars(row)]:
                    raise ValueError(
                        f"`{type(row).__name__}.{missing[0]}` is not loaded or not set. "
                        "After a commit, call session.refresh() before you send the row"
                    )

    def _rows(self, value: object) -> Iterator[Any]:
        if isinstance(value, self._models):
            yield value
        else:
            for part in parts_of(value).values():
                yield from self._rows(part)
