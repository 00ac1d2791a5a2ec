"""Records which field of the records each column stores. A table keeps this in one of its properties."""

import re
from collections.abc import Container, Sequence
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.arrow_types import type_name

_TYPED_NAME: Final = re.compile(r"(.*)_([a-z]+)(?:_[0-9]+)?", re.DOTALL)
_BEFORE_WIDENING: Final = {"long": "int", "double": "float"}
_DATE: Final = r"[1-9]\d{3}-\d\d-\d\d"
_TIME: Final = r"[T ]([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,9})?"
TIME_FORMATS: Final = {
    "DATE": f"^{_DATE}$",
    "TIMESTAMP": f"^{_DATE}({_TIME})?$",
    "TIMESTAMPTZ": rf"^{_DATE}({_TIME}(Z|[+-](0\d|1[0-5])(:?[0-5]\d)?)?)?$",
}
"""The texts of ISO 8601 that each type of SQL holds. Each format includes the formats before it."""


class Origin(msgspec.Struct, omit_defaults=True):
    """What is known about the values of one column."""

    field: str
    """The field's name in the records. A field whose type has changed has several columns."""
    aliases: tuple[str, ...] = ()
    """The field's other names, and its numbers in Protobuf."""
    is_placeholder: bool = False
    """The column has only values such as `{}` and `[]`, which arrived before the field's type was known."""
    is_rest: bool = False
    """The column is `_rest`, which has the values that fit no other column."""
    is_guessed: bool = False
    """The column was made by a release that recorded no origins, and only its name suggests the field."""
    time_type: str = ""
    """The SQL type of a text column, as long as all of its values are times from JSON without a schema."""
    has_times: bool = False
    """Some of the texts are times from JSON without a schema."""
    required_by: str = ""
    """The type of record that has written all values of the column, and never leaves the field null."""
    default: Any = None
    """The value for the records of that type whose version of the schema lacks the field.

    None if the records' schemas disagree. A query replaces the value with that of the latest schema.
    """
    has_default: bool | None = None
    """Some schema gives the field a default other than null, even if `default` cannot hold that value.

    None for JSON without a schema, and if only releases before 0.17.0 have written the column.
    """
    is_schemaless: bool = False
    """JSON without a schema has written the column. Releases before 0.19.0 did not record this."""
    is_in_all_schemas: bool = False
    """Each record had the field in its schema. So a null is the record's own, and no default is missing."""

    @property
    def may_need_default(self) -> bool:
        """Whether a schema may describe the field, and some record may lack it."""
        has_only_json = self.is_schemaless and self.has_default is None
        return not (self.is_rest or self.is_in_all_schemas or has_only_json)


def guessed_origin(column: pa.Field, earlier: Sequence[pa.Field], reserved: Container[str]) -> Origin:
    """The origin of a column from release 0.12 or 0.13. `earlier` has the older columns of its struct.

    These releases named a field's second column like `price_double`, but a field can have such a name too.
    """
    typed = _TYPED_NAME.fullmatch(column.name)
    kind = type_name(column.type)
    if typed is None or typed[2] not in (kind, _BEFORE_WIDENING.get(kind)):
        return Origin(column.name)
    stem = typed[1]
    for other in earlier:
        if other.name.replace(".", "_") == stem:
            # A first column could become a double later. Otherwise the columns of a field differ in type.
            is_other_field = other.type == column.type and kind != "double"
            return Origin(column.name) if is_other_field else Origin(other.name, is_guessed=True)
    is_taken = stem.casefold() in reserved or any(
        other.name.casefold() == stem.casefold() for other in earlier
    )
    return Origin(stem, is_guessed=True) if is_taken else Origin(column.name)


def has_any_time(texts: pa.Array) -> bool:
    """Whether some text has the format of a time. The test of one byte spares most texts the pattern."""
    after_year = pc.binary_slice(texts.cast(pa.binary()), len("2026"), len("2026-"))
    candidates = texts.filter(pc.starts_with(after_year, "-"))
    return bool(pc.match_substring_regex(candidates, TIME_FORMATS["TIMESTAMPTZ"]).true_count)


def common_time_type(so_far: str, texts: pa.Array) -> str:
    """The narrowest type for these texts and for the times of the type `so_far`. Empty if there is none."""
    types = list(TIME_FORMATS)
    for name in types[types.index(so_far) :]:
        if not pc.match_substring_regex(texts, TIME_FORMATS[name]).false_count:
            try:
                pc.utf8_slice_codeunits(texts, 0, len("2026-01-01")).cast(pa.date32())
            except pa.ArrowInvalid:  # such as February 30
                return ""
            return name
    return ""
