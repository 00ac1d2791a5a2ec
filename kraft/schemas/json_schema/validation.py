"""Checks documents against a JSON Schema. jsonschema is imported at the first use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec

from kraft.schemas.schema import InvalidSchemaError


def schema_checker(schema: Any, others: Iterable[tuple[str, Any]] = ()) -> Callable[[Any], None]:
    """Make a function that raises ValueError for a document that breaks the schema.

    `others` are the schemas that a `$ref` may name, each with its name.
    """
    import jsonschema
    import referencing
    from referencing.jsonschema import DRAFT7

    draft = jsonschema.validators.validator_for(schema, default=jsonschema.Draft7Validator)
    try:
        draft.check_schema(schema)
    except jsonschema.SchemaError as error:
        raise InvalidSchemaError(f"The JSON Schema is invalid: {error.message}") from None
    resources = ((name, referencing.Resource.from_contents(each, DRAFT7)) for name, each in others)
    # The default registry would download references.
    validator = draft(schema, registry=referencing.Registry[Any]().with_resources(resources))

    def check(document: Any) -> None:
        if mistake := jsonschema.exceptions.best_match(validator.iter_errors(document)):
            raise ValueError(f"{mistake.message} - at `{mistake.json_path}`")

    return check


def text_checker(text: str, referenced: Mapping[str, str]) -> Callable[[bytes], str]:
    """Like `schema_checker`, for texts. The function returns the checked document."""
    from referencing.exceptions import Unresolvable

    others = [(name, msgspec.json.decode(each)) for name, each in referenced.items()]
    check = schema_checker(msgspec.json.decode(text), others)

    def checked(body: bytes) -> str:
        try:
            check(msgspec.json.decode(body))
        except Unresolvable as error:
            raise ValueError(f"the schema refers to the unknown {error.ref}") from error
        return body.decode()

    return checked
