"""Checks a planned version by kraft-node's rules, while the registry lacks the state for its own check."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.decoding.schema_files import MAX_IMPORTS
from kraft.admin.operations.schemas.changes import incompatibility
from kraft.admin.operations.schemas.names import referenced_subject
from kraft.schemas.parsing import parse
from kraft.schemas.schema import Direction, InvalidSchemaError, MissingExtraError, Schema, SchemaType
from kraft.sdk.schemas.api import StoredSchema

VersionFinder = Callable[[str, int], Awaitable[StoredSchema]]


async def check_planned(
    subject: str,
    new: StoredSchema,
    earlier: Sequence[StoredSchema],
    config: Mapping[str, str],
    find: VersionFinder,
) -> Sequence[str]:
    """Raise the refusal as OperationError, and return the warnings. `find` also knows planned versions."""
    level = config["compatibility"]
    lenient = config["policy"] == "LENIENT"
    directions = [direction for direction in Direction if level.startswith((direction, "FULL"))]
    refusals = list[str]()
    warnings = list[str]()
    try:
        parsed = await _parsed(subject, new, find, is_stored=False)
        if directions:
            for old in earlier if level.endswith("TRANSITIVE") else earlier[-1:]:
                against = f"Against version {old.version}"
                if old.schema_type != new.schema_type:
                    refusals.append(
                        f"{against}: the type changes from {old.schema_type} to {new.schema_type}"
                    )
                    continue
                before = await _parsed(subject, old, find, is_stored=True)
                for verdict in (parsed.check(before, direction, lenient=lenient) for direction in directions):
                    refusals += (f"{against}: {refusal}" for refusal in verdict.refusals)
                    warnings += (f"{against}: {warning}" for warning in verdict.warnings)
    except MissingExtraError as error:
        return [f"the schema is checked only when it is registered: {error}"]
    except InvalidSchemaError as error:
        raise invalid(
            f"the schema is invalid: {error}", "Check the text, its format and its references."
        ) from None
    if refusals:
        raise incompatibility(subject, list(dict.fromkeys(refusals)))
    return list(dict.fromkeys(warnings))


async def _parsed(subject: str, schema: StoredSchema, find: VersionFinder, *, is_stored: bool) -> Schema:
    texts: dict[str, str] = {}
    seen: set[str] = set()

    async def collect(owner: str, user: StoredSchema) -> None:
        for reference in (reference for reference in user.references or () if reference.name not in seen):
            seen.add(reference.name)
            if len(seen) > MAX_IMPORTS:
                raise InvalidSchemaError(f"it has more than {MAX_IMPORTS} references")
            name = referenced_subject(owner, reference)
            await collect(name, used := await find(name, reference.version))
            texts[reference.name] = used.schema

    await collect(subject, schema)
    return await asyncio.to_thread(
        parse, SchemaType(schema.schema_type), schema.schema, texts, is_stored=is_stored
    )
