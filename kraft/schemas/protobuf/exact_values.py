"""Checks JSON for the values that Protobuf's own parser would change without a word.

That parser skips the characters that base64 lacks, takes `true` and `1.5` for the enum value 1, takes `[]`
for a message, and reads `9007199254740993.0` through a double. Each function returns JSON that the parser
reads exactly, or raises ValueError with the field's path. Other mistakes are left to the parser.
"""

import re
from decimal import Decimal
from typing import Any, Final, NoReturn

from google.protobuf.descriptor import FieldDescriptor

from kraft.schemas.documents import NOT_FINITE, nearest_float
from kraft.schemas.json_text import bounded_number, quoted

_NUMBER: Final = re.compile(r"[-+]?([0-9]++\.?[0-9]*+|\.[0-9]++)([eE][-+]?[0-9]{1,3})?")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_-]*+={0,2}")
_TEXT_FORMS: Final = {
    "google.protobuf.Timestamp": (r"[^.]*(\.[0-9]{1,9}(Z|[-+].*))?", "a time like 2025-01-31T14:30:00Z"),
    "google.protobuf.Duration": (r"-?[0-9]+(\.[0-9]{1,9})?s", "a duration like 1.5s"),
    "google.protobuf.FieldMask": (r".*", "a text"),
}
"""The well-known types that are texts. Times have at most nanoseconds."""
_ANY: Final = "google.protobuf.Any"
_FREE_FORM_FILE: Final = "google/protobuf/struct.proto"
_WRAPPERS_FILE: Final = "google/protobuf/wrappers.proto"


def exact_message(kind: Any, given: Any, path: str) -> Any:
    """Check the JSON for a message with the descriptor `kind`."""
    if kind.file.name == _FREE_FORM_FILE:
        return _free_form(given, path)
    if kind.file.name == _WRAPPERS_FILE:
        return _single(kind.fields_by_name["value"], given, path)
    if kind.full_name in _TEXT_FORMS:
        pattern, expected = _TEXT_FORMS[kind.full_name]
        if not (isinstance(given, str) and re.fullmatch(pattern, given)):
            _refuse(expected, given, path)
        return given
    if not isinstance(given, dict):
        _refuse("a JSON object", given, path)
    return _packed(kind, given, path) if kind.full_name == _ANY else _fields(kind, given, path)


def _fields(kind: Any, given: dict[str, Any], path: str) -> dict[str, Any]:
    by_name = {field.name: field for field in kind.fields} | {field.json_name: field for field in kind.fields}
    if kind.extension_ranges:
        by_name |= {
            f"[{extension.full_name}]": extension for extension in kind.file.pool.FindAllExtensions(kind)
        }
    exact = dict(given)
    spellings = dict[int, str]()
    for name, value in given.items():
        if (field := by_name.get(name)) is None:
            continue
        if (first := spellings.setdefault(field.number, name)) != name:
            raise ValueError(f"{first!r} and {name!r} are the same field - at `{path}`")
        exact[name] = _field(field, value, f"{path}.{name}")
    return exact


def _packed(kind: Any, given: dict[str, Any], path: str) -> dict[str, Any]:
    """An Any has the fields of its message beside `@type`, or a well-known type under `value`."""
    try:
        inner = kind.file.pool.FindMessageTypeByName(str(given["@type"]).rpartition("/")[2])
    except KeyError:
        return given
    has_own_form = inner.full_name in (_ANY, *_TEXT_FORMS) or inner.file.name in (
        _FREE_FORM_FILE,
        _WRAPPERS_FILE,
    )
    if not has_own_form:
        return _fields(inner, given, path)
    if given.keys() != {"@type", "value"}:
        _refuse("only the keys @type and value", given, path)
    return given | {"value": exact_message(inner, given["value"], f"{path}.value")}


def _field(field: Any, given: Any, path: str) -> Any:
    entry = field.message_type
    if entry is not None and entry.GetOptions().map_entry:
        return _map(entry, given, path) if isinstance(given, dict) else given
    # Protobuf 7 has no `label`, and Protobuf 5 has no `is_repeated`.
    if not (field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED):
        return _single(field, given, path)
    if not isinstance(given, list):
        return given
    return [_single(field, item, f"{path}[{index}]") for index, item in enumerate(given)]


def _map(entry: Any, given: dict[str, Any], path: str) -> dict[Any, Any]:
    keys = entry.fields_by_name["key"]
    values = entry.fields_by_name["value"]
    exact = {
        _single(keys, key, path): _single(values, entry, f"{path}.{key}") for key, entry in given.items()
    }
    if len(exact) < len(given):
        raise ValueError(f"two keys are the same number - at `{path}`")
    return exact


def _single(field: Any, given: Any, path: str) -> Any:
    if given is None:
        return None
    match field.cpp_type:
        case FieldDescriptor.CPPTYPE_MESSAGE:
            return exact_message(field.message_type, given, path)
        case FieldDescriptor.CPPTYPE_FLOAT | FieldDescriptor.CPPTYPE_DOUBLE:
            return _float(given, path, is_single=field.cpp_type == FieldDescriptor.CPPTYPE_FLOAT)
        case FieldDescriptor.CPPTYPE_STRING if field.type == FieldDescriptor.TYPE_BYTES:
            if not (isinstance(given, str) and _BASE64.fullmatch(given) and len(given.rstrip("=")) % 4 != 1):
                _refuse("bytes in base64", given, path)
            # The parser decodes with the URL-safe alphabet, and a future Python skips the other two letters.
            return given.replace("+", "-").replace("/", "_")
        case FieldDescriptor.CPPTYPE_STRING | FieldDescriptor.CPPTYPE_BOOL:
            return given
        case FieldDescriptor.CPPTYPE_ENUM if isinstance(given, str):
            return given
    number = _number(given, path)
    if number != int(number):
        _refuse("a whole number", given, path)
    return int(number)


def _number(given: Any, path: str) -> int | Decimal:
    """Protobuf's JSON may put each number in quotes."""
    if type(given) in (int, Decimal):
        return given  # type: ignore[no-any-return]
    if not (isinstance(given, str) and _NUMBER.fullmatch(given)):
        _refuse("a number", given, path)
    try:
        number = bounded_number(given)
    except ArithmeticError:
        _refuse("a number that the type can hold", given, path)
    return int(number) if given.lstrip("+-").isdigit() else number


def _float(given: Any, path: str, *, is_single: bool) -> float | str:
    if isinstance(given, str) and given in NOT_FINITE:
        return given
    number = _number(given, path)
    try:
        return nearest_float(number, is_single=is_single)
    except ValueError:
        _refuse(f"a number that a {'float' if is_single else 'double'} can hold", given, path)


def _free_form(given: Any, path: str) -> Any:
    """A Struct takes any JSON, and stores each number as a double."""
    if isinstance(given, dict):
        return {key: _free_form(member, f"{path}.{key}") for key, member in given.items()}
    if isinstance(given, list):
        return [_free_form(item, f"{path}[{index}]") for index, item in enumerate(given)]
    return _float(given, path, is_single=False) if type(given) in (int, Decimal) else given


def _refuse(expected: str, given: object, path: str) -> NoReturn:
    raise ValueError(f"expected {expected}, got {quoted(given)} - at `{path}`")
