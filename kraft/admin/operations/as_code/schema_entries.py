"""Converts between the resource of a registry's subject and its entry in a file."""

from pathlib import Path
from typing import Final

import msgspec

from kraft.admin.operations.as_code.entries import at, whole_number
from kraft.admin.operations.as_code.resources import Kind, ListedVersion, Resource
from kraft.admin.operations.as_code.yaml_tree import Node
from kraft.admin.operations.errors import translated
from kraft.admin.operations.records.decoding.schemas import SCHEMA_TYPES, format_of_file
from kraft.admin.operations.records.query import ValueFormat
from kraft.admin.operations.schemas.names import check_subject, is_context, listed_name
from kraft.admin.operations.schemas.settings import CONFIG_DEFAULTS, checked_setting
from kraft.admin.operations.schemas.subjects import summary_of
from kraft.admin.operations.schemas.texts import indented, read_schema_file
from kraft.sdk.schemas.api import SchemaReference, StoredSchema

_VERSION_KEYS: Final = ("version", "format", "references", "schema", "file")
_SYNONYMS: Final = {"schematype": "format", "type": "format"}
_NUMBERS: Final = range(1, 2**31)


def read_subject(name: str, node: Node) -> Resource:
    """The subject of an entry, which may be only a version, a file's name, or a list of these."""
    with at(node.place):
        check_subject(name)
    fields = {"versions": node}
    values = {}
    if isinstance(node.value, dict):
        fields = node.fields(f"subject {name}", (*CONFIG_DEFAULTS, "versions", *_VERSION_KEYS), _SYNONYMS)
    for key in (key for key in CONFIG_DEFAULTS if key in fields):
        word = fields[key].text(key)
        with at(fields.pop(key).place):
            values[key] = checked_setting(key, word)
    if "versions" in fields and len(fields) > 1:
        raise node.place.mistake(
            f"subject {name} has both a schema and a list of versions", "Move it into the list."
        )
    versions = tuple(map(_version, fields.get("versions", Node(node.place, fields or None)).items()))
    if versions and is_context(name):
        raise node.place.mistake(f"{name} is a context, and has only settings", "Name a subject.")
    _check_history(versions)
    return Resource(Kind.SUBJECT, listed_name(name), values, node.place, versions=versions)


def _check_history(versions: tuple[ListedVersion, ...]) -> None:
    highest = 0
    for index, (schema, place) in enumerate(versions, 1):
        if 0 < schema.version <= highest:
            raise place.mistake(
                f"version {schema.version} follows version {highest}", "Begin with the oldest."
            )
        highest = max(highest, schema.version)
        if index < len(versions) and any(reference.version < 0 for reference in schema.references or ()):
            raise place.mistake(
                "only the last version may follow the latest of another subject",
                "Add `version:` to the reference.",
            )


def _version(node: Node) -> ListedVersion:
    fields = (
        {"file": node} if isinstance(node.value, str) else node.fields("a version", _VERSION_KEYS, _SYNONYMS)
    )
    if ("file" in fields) == ("schema" in fields):
        raise node.place.mistake("a version needs either a file or a schema", "Write `file: order.avsc`.")
    if "file" in fields:
        path = Path(node.place.file).parent / fields["file"].text("file")
        text = _file_text(path, fields["file"])
        form = str(format_of_file(path, ValueFormat.AUTO) or "")
    elif isinstance(fields["schema"].value, dict | list):
        raise fields["schema"].place.mistake(
            "the schema must be a string", "Write `schema: |` above the text."
        )
    else:
        text = fields["schema"].text("schema")
        form = "avro"
    form = fields["format"].text("format").lower() if "format" in fields else form
    if (schema_type := (SCHEMA_TYPES | {"json": "JSON"}).get(form)) is None:
        advice = f"Write `format:` with one of {', '.join(SCHEMA_TYPES)}."
        raise fields.get("format", node).place.mistake("cannot determine the format of the schema", advice)
    references = tuple(map(_reference, fields["references"].items())) if "references" in fields else ()
    return ListedVersion(
        StoredSchema(text, schema_type, references or None, version=_number(fields)), node.place
    )


def _file_text(path: Path, node: Node) -> str:
    try:
        with at(node.place), translated():
            return read_schema_file(path)
    except ValueError as error:
        raise node.place.mistake(f"cannot use {path}: {error}", "Name a schema's text file.") from None


def _reference(node: Node) -> SchemaReference:
    keys = SchemaReference.__struct_fields__
    fields = {"name": node} if isinstance(node.value, str) else node.fields("a reference", keys)
    name = fields.get("name", Node(node.place, None))
    reference = SchemaReference(
        name.text("name"), fields.get("subject", name).text("subject"), _number(fields)
    )
    with at(node.place):
        check_subject(reference.subject)
    return reference


def _number(fields: dict[str, Node]) -> int:
    return whole_number(fields["version"], "version", _NUMBERS) if "version" in fields else -1


def subject_entry(subject: Resource) -> dict[str, object]:
    """The entry that `read_subject` reads."""
    entry: dict[str, object] = {
        key: value == "true" if key == "normalize" else value for key, value in subject.values.items()
    }
    if subject.versions:
        entry["versions"] = [
            {
                "version": schema.version,
                "format": summary_of(subject.name, schema).format,
                **(
                    {"references": list(map(msgspec.structs.asdict, schema.references))}
                    if schema.references
                    else {}
                ),
                "schema": indented(schema.schema),
            }
            for schema, _ in subject.versions
        ]
    return entry
