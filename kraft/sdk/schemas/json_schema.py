"""JSON with a registered JSON Schema. Decoding needs only the reader's type."""

import json
from collections.abc import Callable, Iterable
from typing import Any, cast

import msgspec

from kraft.schemas.prefix import SchemaKey, schema_key_of
from kraft.sdk.computed_fields import ComputedFields
from kraft.sdk.json_types import json_functions, tagged_classes, uses_pydantic
from kraft.sdk.record_types import asked_name, read_names
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.defaults import is_json
from kraft.sdk.schemas.framing import MAX_WRITERS, SchemaFormat, SchemaText, WriterCache
from kraft.sdk.schemas.rules import check_writer
from kraft.sdk.tagged_unions import EventTags

_DRAFT_7 = "http://json-schema.org/draft-07/schema#"
_DEFINITIONS = "#/definitions/"


class JsonSchemaFormat[T](SchemaFormat[T]):
    """JSON for one type. Values are checked against the type, and against the user's schema `text`.

    Computed fields are stored unless the user's schema refuses them.
    """

    def __init__(self, kind: Any, text: str | None) -> None:
        self.kind = kind
        self._encode, self._decode = json_functions(kind)
        self._encode_declared, _ = json_functions(kind, stores_computed=False)
        self._text = json.dumps(derived_schema(kind), separators=(",", ":")) if text is None else text
        self._check = None if text is None else _checker(text)
        self._checked = WriterCache[bool](MAX_WRITERS)

    def schema(self) -> SchemaText:
        """The given or derived schema."""
        return SchemaText("JSON", self._text)

    def encode(self, value: T) -> bytes:
        """Check and encode a value."""
        data = self._encode(value)
        if self._check is not None:
            try:
                self._check(data)
            except ValueError:
                self._check(data := self._encode_declared(value))
        return data

    def decode(self, subject: str | None, schema_id: SchemaKey, body: bytes) -> T:  # noqa: ARG002
        """Decode a value. Unknown fields are ignored, and missing fields get their defaults."""
        return cast(T, self._decode(body))

    async def fetch_writers(self, api: RegistryApi, subject: str | None, payloads: Iterable[bytes]) -> None:
        """Check each writer's schema for rules, once."""

        async def check(schema_id: SchemaKey) -> bool | None:
            return None if await check_writer(api, subject, schema_id) is None else True

        await self._checked.fetch(subject, map(schema_key_of, payloads), check)


def _checker(text: str) -> Callable[[bytes], str]:
    from kraft.schemas.json_schema.validation import text_checker  # a derived schema needs no extra

    return text_checker(text, {}, is_stored=False)


def derived_schema(kind: Any) -> dict[str, Any]:
    """The schema of a type in draft 7, which all registries understand."""
    if uses_pydantic(kind):
        from pydantic import TypeAdapter

        adapter = TypeAdapter(kind)
        template = _DEFINITIONS + "{model}"
        root = adapter.json_schema(ref_template=template, schema_generator=_with_stored_names())
        if ComputedFields(adapter.core_schema):
            _add_computed(root, adapter.json_schema(ref_template=template, mode="serialization"))
        definitions = root.pop("$defs", {})
    elif classes := tagged_classes(kind):
        root, definitions = _union_schema(classes)
    else:
        (root,), definitions = msgspec.json.schema_components([kind], ref_template=_DEFINITIONS + "{name}")
    if reference := root.get("$ref"):  # draft 7 ignores everything beside a reference
        name = reference.removeprefix(_DEFINITIONS)
        is_recursive = json.dumps(reference) in json.dumps(definitions)
        root = definitions[name] if is_recursive else definitions.pop(name)
    schema = {"$schema": _DRAFT_7, **root, **({"definitions": definitions} if definitions else {})}
    _adapt(schema)
    return schema


def _with_stored_names() -> Any:
    """pydantic's generator of schemas, with the keys that a model's configuration asks for."""
    from pydantic.json_schema import GenerateJsonSchema

    class Generator(GenerateJsonSchema):
        def model_schema(self, schema: Any) -> dict[str, Any]:
            described = super().model_schema(schema)
            model = schema["cls"]
            names = {
                key: asked
                for name in model.model_fields
                for key in read_names(model, name)
                if (asked := asked_name(model, name))
            }
            if "properties" in described:
                described["properties"] = {
                    names.get(k, k): part for k, part in described["properties"].items()
                }
            if "required" in described:
                described["required"] = [names.get(key, key) for key in described["required"]]
            return described

    return Generator


def _add_computed(read: dict[str, Any], written: dict[str, Any]) -> None:
    """Add pydantic's read-only properties to a schema. They are optional, since older records lack them."""
    for name, part in written.get("properties", {}).items():
        if part.get("readOnly"):
            read.setdefault("properties", {}).setdefault(name, part)
    for name, part in written.get("$defs", {}).items():
        _add_computed(read.setdefault("$defs", {}).setdefault(name, part), part)


def _union_schema(classes: tuple[type, ...]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The root and the definitions of a union, whose classes have their tags as properties."""
    events = EventTags(classes)
    roots, definitions = msgspec.json.schema_components(classes, ref_template=_DEFINITIONS + "{name}")
    for cls, root in zip(classes, roots, strict=True):
        properties = definitions[root["$ref"].removeprefix(_DEFINITIONS)]["properties"]
        properties.setdefault(events.field, {"enum": list(events.tags[cls])})
    return {"anyOf": list(roots)}, definitions


def _adapt(schema: object) -> None:
    """Rewrite tuples for draft 7, and close objects: only a closed object can gain a property compatibly."""
    if isinstance(schema, list):
        for part in schema:
            _adapt(part)
    elif isinstance(schema, dict):
        if "default" in schema and not is_json(schema["default"]):
            del schema["default"]
        if "prefixItems" in schema:
            schema.update(additionalItems=schema.get("items", True), items=schema.pop("prefixItems"))
        if "properties" in schema:
            schema.setdefault("additionalProperties", False)
        _adapt([*schema.get("properties", {}).values(), *schema.get("definitions", {}).values()])
        _adapt([schema.get(key) for key in ("items", "additionalProperties", "anyOf", "oneOf", "allOf")])
