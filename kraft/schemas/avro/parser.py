"""Parses and validates Avro schemas as Java does.

No Python library gives Java's results. Apache's `avro` accepts defaults of the wrong type. Both `avro` and
fastavro refuse a name that is used before its definition, and print another text, which gives another GUID.
"""

import math
import re
from decimal import Decimal
from typing import Any, Final, NamedTuple

from kraft.schemas.avro.types import (
    INTEGERS,
    NAMED,
    PRIMITIVES,
    AvroTypes,
    Definition,
    branch_name,
    is_portable_name,
    namespace_of,
    short_name,
)
from kraft.schemas.json_text import TOO_DEEP, quoted, read_json
from kraft.schemas.limits import MAX_NAME_LENGTH, MAX_NESTING, Budget
from kraft.schemas.schema import InvalidSchemaError

_TYPE_KEYS: Final = frozenset(
    ("type", "name", "namespace", "doc", "fields", "symbols", "items", "values", "size", "aliases")
)
FIELD_KEYS: Final = frozenset(("name", "type", "doc", "default", "order", "aliases"))
INNER_KEYS: Final = {"array": "items", "map": "values"}
_TEXT_OR_COMMENT: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"?|(//[^\r\n]*|/\*.*?\*/)|/\*.*', re.DOTALL)
_DOUBLE: Final = re.compile(r"[-+]?(NaN|Infinity|(\d++\.?\d*+|\.\d++)([eE][-+]?\d++)?[dDfF]?)", re.ASCII)
_JSON_NAMES: Final = {str: "a string", list: "an array", int: "an integer", object: "a type"}


def own_keys(kind: str) -> frozenset[str]:
    """The keys that Avro reserves in a type. All other keys are the user's properties."""
    return _TYPE_KEYS | {"default"} if kind == "enum" else _TYPE_KEYS


class AvroNames(NamedTuple):
    """The full names in one text. `root` is None unless the whole schema is a named type."""

    root: str | None
    defined: tuple[str, ...]
    undefined: tuple[str, ...]


def names_in(text: str) -> AvroNames:
    """The names that a text defines, and those that it needs from others; raises InvalidSchemaError."""
    parser = Parser(Budget())
    root = parser.read(text, is_stored=True).root
    return AvroNames(root if isinstance(root, str) else None, tuple(parser.named), tuple(parser.undefined))


class Parser:
    """Collects the named types of several texts. Each definition has its keys in the order of printing."""

    def __init__(self, budget: Budget) -> None:
        self.named: dict[str, Definition] = {}
        self._budget = budget
        self._is_stored = False
        self._used: dict[str, None] = {}
        self._with_defaults: list[tuple[str, Definition]] = []

    @property
    def undefined(self) -> list[str]:
        """The names that the last text uses, and that no text defines."""
        return [name for name in self._used if name not in self.named]

    def read(self, text: str, *, is_stored: bool) -> AvroTypes:
        """Take a text's types, without a check of their names and defaults; raises InvalidSchemaError."""
        self._is_stored = is_stored
        self._used = {}
        self._with_defaults = []
        if "//" in text or "/*" in text:
            text = _TEXT_OR_COMMENT.sub(
                lambda found: re.sub(".", " ", found[0]) if found[1] else found[0], text
            )
        return AvroTypes(self._type(read_json(text, _finite, self._budget), ""), self.named)

    def parse(self, text: str, *, is_stored: bool, checks_defaults: bool = False) -> AvroTypes:
        """Parse a text, which may use the types of earlier texts; raises InvalidSchemaError.

        The defaults of a stored text are checked only with `checks_defaults`.
        """
        types = self.read(text, is_stored=is_stored)
        if undefined := self.undefined:
            raise InvalidSchemaError(f"the type {quoted(undefined[0])} is neither defined nor referenced")
        if checks_defaults or not is_stored:
            for record, field in self._with_defaults:
                if not self._fits(types, field["type"], field["default"], 0):
                    raise InvalidSchemaError(
                        f"the default {quoted(field['default'])} of {record}.{field['name']} "
                        f"does not fit the type {quoted(field['type'])}"
                    )
        return types

    def _type(self, given: object, space: str) -> Any:
        self._budget.spend(3)
        if isinstance(given, str):
            return self._use(given, space)
        if isinstance(given, list):
            branches = [self._type(branch, space) for branch in given]
            if any(isinstance(branch, list) for branch in branches):
                raise InvalidSchemaError(f"the union {quoted(given)} contains a union")
            _check_unique(list(map(branch_name, branches)), "a union has the type")
            return branches
        if not isinstance(given, dict):
            raise InvalidSchemaError(f"{quoted(given)} is not a type")
        kind = _required(given, "type", str)
        properties = _without(given, own_keys(kind))
        if kind in PRIMITIVES:
            return {"type": kind, **properties} if properties else kind
        if key := INNER_KEYS.get(kind):
            return {"type": kind, key: self._type(_required(given, key, object), space), **properties}
        if kind in (*NAMED, "error"):
            return self._define(given, properties, space)
        if self._is_stored:  # Avro 1.11 took {"type": "Order"} for "Order"
            return self._use(kind, space)
        raise InvalidSchemaError(f"{quoted(kind)} is not a type of Avro; a defined name needs no braces")

    def _use(self, name: str, space: str) -> str:
        if name in PRIMITIVES:
            return name
        full = f"{space}.{name}" if space and "." not in name else name
        self._budget.spend(len(full) // 32)
        found = name if name in self.named and full not in self.named else full
        self._used[found] = None
        return found

    def _define(self, given: Definition, properties: Definition, space: str) -> str:
        name = self._full_name(
            _required(given, "name", str), _texts(given, "namespace").get("namespace", space)
        )
        if space := namespace_of(name):
            for part in space.split("."):
                self._name(part)
        if name in PRIMITIVES:
            raise InvalidSchemaError(f"the name {quoted(name)} belongs to a primitive type")
        definition = {"type": given["type"], "name": name, **_texts(given, "doc")}
        definition |= self._content(given, name) | properties
        if aliases := dict.fromkeys(self._full_name(alias, space) for alias in _aliases(given)):
            definition["aliases"] = list(aliases)
        first = self.named.setdefault(name, definition)
        if first is not definition and _essence(first) != _essence(definition):
            raise InvalidSchemaError(f"the type {quoted(name)} has two different definitions")
        return name

    def _content(self, given: Definition, name: str) -> Definition:
        if given["type"] == "fixed":
            size = _required(given, "size", int)
            if isinstance(size, bool) or not 0 <= size < (1 << 31) - 8:  # Java's longest array
                raise InvalidSchemaError(f"{quoted(name)} cannot have the size {quoted(size)}")
            return {"size": size}
        if given["type"] == "enum":
            symbols = [self._name(symbol) for symbol in _required(given, "symbols", list)]
            _check_unique(symbols, f"{quoted(name)} has the symbol")
            if (default := _texts(given, "default")) and given["default"] not in symbols:
                raise InvalidSchemaError(
                    f"the default {quoted(given['default'])} is not a symbol of {quoted(name)}"
                )
            return {"symbols": symbols, **default}
        fields = [self._field(field, name) for field in _required(given, "fields", list)]
        _check_unique([field["name"] for field in fields], f"{quoted(name)} has the field")
        return {"fields": fields}

    def _field(self, given: Any, record: str) -> Definition:
        name = self._name(_required(given, "name", str))
        kind = self._type(_required(given, "type", object), namespace_of(record))
        field = {"name": name, "type": kind, **_texts(given, "doc")}
        if "default" in given:
            field["default"] = _default(kind, given["default"])
            self._with_defaults.append((record, field))
        order = _required(given, "order", str).lower() if "order" in given else "ascending"
        if order in ("descending", "ignore"):
            field["order"] = order
        elif order != "ascending":
            raise InvalidSchemaError(f"the order of {quoted(name)} must be ascending, descending or ignore")
        if aliases := _aliases(given):
            field["aliases"] = aliases
        return field | _without(given, FIELD_KEYS)

    def _full_name(self, name: str, space: str) -> str:
        space = namespace_of(name) if "." in name else space
        short = self._name(short_name(name))
        full = f"{space}.{short}" if space else short
        self._budget.spend(len(full) // 16)
        if len(full) > MAX_NAME_LENGTH:
            raise InvalidSchemaError(f"the name {quoted(full)} has more than {MAX_NAME_LENGTH} characters")
        return full

    def _name(self, name: object) -> str:
        self._budget.spend(1)
        is_text = isinstance(name, str) and len(name) <= MAX_NAME_LENGTH and name.isprintable()
        if is_text and (self._is_stored or _is_name(str(name))):
            return str(name)
        raise InvalidSchemaError(
            f"{quoted(name)} is not a name: use up to {MAX_NAME_LENGTH} letters, digits and underscores, "
            "and no digit first"
        )

    def _fits(self, types: AvroTypes, declared: Any, value: object, depth: int) -> bool:
        """Whether a value can be a default. Java checks neither symbols nor lengths."""
        if depth > MAX_NESTING:
            raise InvalidSchemaError(f"{TOO_DEEP}, or a default contains itself")
        schema = types.expand(declared)
        self._budget.spend(2 + len(schema))
        match schema["type"], value:
            case "union", _:
                return any(self._fits(types, branch, value, depth + 1) for branch in schema["branches"])
            case "record", dict() as given:
                parts = ((f["type"], given.get(f["name"], f.get("default", ...))) for f in schema["fields"])
            case "array", list() as items:
                parts = ((schema["items"], item) for item in items)
            case "map", dict() as entries:
                parts = ((schema["values"], entry) for entry in entries.values())
            case "int" | "long", _:
                return type(value) is int and value in INTEGERS[schema["type"]]
            case "float" | "double", _:
                return type(value) in (int, float)
            case ("null", None) | ("boolean", bool()) | ("string" | "bytes" | "enum" | "fixed", str()):
                return True
            case _:
                return False
        return all(self._fits(types, kind, part, depth + 1) for kind, part in parts)


def _finite(number: Decimal) -> float:
    if math.isinf(number):
        raise OverflowError
    return float(number)


def _default(kind: Any, value: object) -> object:
    """A field of floats may spell its default as a string, since JSON has no NaN."""
    is_float = not isinstance(kind, list) and branch_name(kind) in ("float", "double")
    if is_float and isinstance(value, str) and _DOUBLE.fullmatch(value.strip()):
        return float(value.strip().rstrip("dDfF"))
    return value


def _is_name(name: str) -> bool:
    if name.isascii():
        return is_portable_name(name)
    is_word = all(letter == "_" or letter.isalpha() or letter.isdecimal() for letter in name)
    return is_word and not name[0].isdecimal() and max(name) <= "\uffff"


def _required(given: object, key: str, kind: type) -> Any:
    if not (isinstance(given, dict) and key in given and isinstance(given[key], kind)):
        raise InvalidSchemaError(f'{quoted(given)} needs {_JSON_NAMES[kind]} as "{key}"')
    return given[key]


def _texts(given: Definition, key: str) -> Definition:
    """The entry of an optional key. Java ignores a value that is no string."""
    return {key: given[key]} if isinstance(given.get(key), str) else {}


def _aliases(given: Definition) -> list[str]:
    aliases = given.get("aliases", [])
    if not (isinstance(aliases, list) and all(isinstance(alias, str) for alias in aliases)):
        raise InvalidSchemaError(f"the aliases of {quoted(given['name'])} must be an array of strings")
    return list(dict.fromkeys(aliases))


def _without(given: Definition, keys: frozenset[str]) -> Definition:
    return {key: value for key, value in given.items() if key not in keys}


def _essence(definition: Definition) -> Definition:
    """The parts in which two definitions of one name must agree."""
    ignored = frozenset(("doc", "aliases"))
    fields = [_without(field, ignored) for field in definition.get("fields", ())]
    if definition["type"] == "enum":
        ignored |= {"default"}
    return _without(definition, ignored) | {"fields": fields}


def _check_unique(names: list[str], subject: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchemaError(f"{subject} {quoted(name)} twice")
        seen.add(name)
