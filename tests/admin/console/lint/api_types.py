"""Declares the schemas of the console's OpenAPI description as TypeScript types in the namespace `Api`.

The type check therefore fails when a Struct loses a field that the browser reads.
"""

import json


def declarations(description: dict) -> str:
    """Write the declarations. An Int64 counts as a number: the page shows its string form unrounded."""
    schemas = description["components"]["schemas"] | {"Int64": {"type": "integer"}}
    lines = [f"  type {name} = {type_of(schema)};" for name, schema in schemas.items()]
    return "\n".join(["declare namespace Api {", *lines, "}", ""])


def type_of(schema: dict) -> str:
    """Translate a JSON schema. No field is optional: responses include the fields that have a default."""
    match schema:
        case {"$ref": reference}:
            return reference.rpartition("/")[2]
        case {"anyOf": choices} | {"oneOf": choices}:
            return " | ".join(map(type_of, choices))
        case {"enum": values}:
            return " | ".join(map(json.dumps, values))
        case {"prefixItems": items}:
            return f"[{', '.join(map(type_of, items))}]"
        case {"items": item}:
            return f"Array<{type_of(item)}>"
        case {"properties": fields}:
            return "{ " + "; ".join(f"{name}: {type_of(field)}" for name, field in fields.items()) + " }"
        case {"additionalProperties": dict(value)}:
            return f"Record<string, {type_of(value)}>"
        case {"type": "integer"}:
            return "number"
        case {"type": "number" | "string" | "boolean" | "null" as name}:
            return name
    return "unknown"
