"""Decides how a query reads a field that is stored as text: as text, as numbers or times, or not at all.

CSV files and decimals in JSON have numbers as text, and Iceberg has no type for durations or for very long
numbers. No table records this, so the values decide. A field stays text unless the answer depends on it.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from kraft.iceberg.field_usage import Use
from kraft.iceberg.origins import TIME_FORMATS
from kraft.iceberg.statements import QueryError

MOST_DIGITS: Final = 38
"""Of a decimal."""
_DIGITS_IN_BIGINT: Final = 18
_SHOWN_CHARACTERS: Final = 30

_NUMBER: Final = r"\s*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,9})?\s*"
_GROUPED_DIGITS: Final = r"\d{1,3}([,\pZ\x27]\d{3})+([.,]\d+)?|\d{1,3}(\.\d{3})+,\d+|\d{1,3}(\.\d{3}){2}"
_FORMATTED_NUMBER: Final = rf"[-+(\pZ\p{{Sc}}]*({_GROUPED_DIGITS}|\d+([.,]\d+)?)[)%\pZ\p{{Sc}}]*"
"""Such as $9.50, 1,200.00, 9,50 or 9%."""
_NUMBERS: Final = rf"""
    SELECT count(*) FILTER (is_number),
           count(*) FILTER (NOT is_number AND trim(cell) <> ''),
           min(cell) FILTER (NOT is_number AND trim(cell) <> ''),
           count(*) FILTER (is_formatted),
           min(cell) FILTER (is_formatted),
           bool_or(trim(cell) = ''),
           min(cell) FILTER (is_number AND regexp_matches(cell, '^\s*[-+]?0\d|^\s*\+')),
           count(DISTINCT length(cell)) FILTER (is_number) = 1
               AND bool_and(regexp_full_match(cell, '\+?\d+')) FILTER (is_number),
           greatest(0, max(length(regexp_extract(cell, '^\s*[-+]?(\d*)', 1)) + exponent) FILTER (is_number)),
           greatest(0, max(length(regexp_extract(cell, '\.(\d*)', 1)) - exponent) FILTER (is_number))
    FROM (
        SELECT cell,
               regexp_full_match(cell, '{_NUMBER}') AS is_number,
               NOT is_number AND regexp_full_match(cell, '{_FORMATTED_NUMBER}') AS is_formatted,
               coalesce(try_cast(regexp_extract(cell, '[eE]([-+]?\d{{1,9}})', 1) AS BIGINT), 0) AS exponent
        FROM cells
    )
"""

_DURATION: Final = r"-?\d+:\d\d:\d\d(\.\d+)?"
_DATE: Final = r"^(\d+[-/. ]\d+[-/. ]\d+)([ T]|$)"
_DATE_FORMATS: Final = ["%Y-%m-%d", "%y-%m-%d", "%d-%m-%Y", "%d-%m-%y", "%m-%d-%Y", "%m-%d-%y"]
_MONTH: Final = "(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*"
_DATE_WITH_NAME: Final = (
    r"(?i)^\s*((mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?"
    rf"({_MONTH}\.? +\d\d?,?|\d\d?[-/ ]{_MONTH})[-/ ]\d\d"
)
_SORTABLE_TIME: Final = r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d.*)?|\d\d(:\d\d){1,2}(\.\d+)?"
_NARROWEST_TIME_TYPE: Final = " ".join(
    f"WHEN bool_and(regexp_matches(cell, '{pattern}') AND try_cast(cell AS {kind}) IS NOT NULL) THEN '{kind}'"
    for kind, pattern in TIME_FORMATS.items()
)
_TIMES: Final = rf"""
    SELECT bool_and(regexp_full_match(cell, '{_DURATION}')) AND bool_or(regexp_matches(cell, '^(-|\d\d\d)')),
           CASE {_NARROWEST_TIME_TYPE} END,
           2 * count(*) FILTER (regexp_matches(cell, '{TIME_FORMATS["TIMESTAMPTZ"]}')) >= count(*),
           CASE WHEN bool_and(
               regexp_full_match(trim(cell), '\d\d?(:\d\d?){{1,2}}([^:].*)?')
               OR regexp_matches(cell, '{_DATE_WITH_NAME}')
               OR try_cast(cell AS timestamp) IS NOT NULL
               OR try_strptime(
                   regexp_replace(regexp_extract(trim(cell), '{_DATE}', 1), '[/. ]', '-', 'g'),
                   {_DATE_FORMATS}
               ) IS NOT NULL
           ) THEN min(cell) FILTER (NOT regexp_full_match(cell, '{_SORTABLE_TIME}')) END
    FROM cells WHERE trim(cell) <> ''
"""

FirstRow = Callable[[str], tuple[Any, ...] | None]
"""Runs a query over the relation `stored`."""


class TextField(NamedTuple):
    """A field that is stored as text. `cells` is the SQL for the list of its texts in one row."""

    name: str
    cells: str
    has_times: bool
    """JSON without a schema has written times into the field, but not only times."""

    def cast(self, kind: str) -> str:
        """The SQL with which a user converts the field."""
        name = self.name if self.name.isidentifier() else '"' + self.name.replace('"', '""') + '"'
        return f"try_cast({name} as {kind})"

    def refusal(self, reason: str, remedy: str) -> QueryError:
        """The error for a query that would order the field as text."""
        return QueryError(
            f"{self.name} {reason}", f"{remedy}, or write {self.cast('varchar')} for the order of texts."
        )


class _Survey(NamedTuple):
    """The distinct values of a text field. A blank value is neither a number nor a word."""

    numbers: int
    words: int
    first_word: str | None
    formatted_numbers: int
    """They also count as words."""
    first_formatted_number: str | None
    has_blanks: bool
    padded_number: str | None
    """A number whose spelling means something, such as 007 or +4930."""
    has_one_length: bool
    whole_digits: int
    scale: int
    are_long_durations: bool
    """Durations sort rightly as text, unless one is negative or has 100 hours or more."""
    time_type: str | None
    """The SQL type, if all values are times in ISO 8601."""
    are_mostly_times: bool
    odd_time: str | None
    """If all values are dates or times: one that does not sort as text."""

    @property
    def are_mostly_numbers(self) -> bool:
        """Codes, such as 01067 and 10115, do not count. Their texts have the order of their numbers."""
        are_codes = self.padded_number is not None and self.has_one_length
        return self.numbers > self.words and not are_codes

    @property
    def are_mostly_formatted(self) -> bool:
        """Whether most values are numbers, if the formatted numbers count too."""
        return self.numbers + self.formatted_numbers > self.words - self.formatted_numbers


def type_to_read(field: TextField, use: Use, first_row: FirstRow) -> str | None:
    """The SQL type that holds all values exactly, or None if the field stays text.

    Raises QueryError if the query needs numbers or times, and no type holds the values.
    """
    needs_type = bool(use & Use.ORDERED)
    if not needs_type and not use & Use.TESTED_FOR_NULL:
        return None
    if (survey := _survey(field.cells, first_row)) is None:
        return None
    if needs_type:
        return _ordered_type(field, use, survey, first_row)
    is_blank_a_null = survey.has_blanks and survey.are_mostly_numbers and not _obstacle(survey)
    return _number_type(field, survey) if is_blank_a_null else None


def _ordered_type(field: TextField, use: Use, survey: _Survey, first_row: FirstRow) -> str | None:
    if survey.first_formatted_number is not None and survey.are_mostly_formatted:
        reason = f"holds formatted numbers, such as {survey.first_formatted_number[:_SHOWN_CHARACTERS]!r}"
        raise field.refusal(reason, "Remove the formatting with replace and cast the result")
    if not survey.are_mostly_numbers:
        return _time_type(field, survey)
    kind = _number_type(field, survey)
    if use & Use.TOLD_APART and (spellings := _two_spellings(field.cells, kind, first_row)):
        first, second = spellings
        reason = f"has {first!r} and {second!r}, which differ as texts and are equal as numbers"
        raise field.refusal(reason, f"Write {field.cast(kind)} where you group or compare it")
    return kind


def _two_spellings(cells: str, kind: str, first_row: FirstRow) -> tuple[Any, ...] | None:
    """Two texts that are the same number in the type `kind`."""
    return first_row(f"""
        SELECT min(cell), max(cell) FROM (SELECT unnest({cells}) AS cell FROM stored) WHERE trim(cell) <> ''
        GROUP BY try_cast(cell AS {kind}) HAVING min(cell) <> max(cell) LIMIT 1
    """)


def _obstacle(survey: _Survey) -> str | None:
    """The reason why no type of numbers holds the values."""
    if survey.first_word is not None:
        return f"{survey.first_word[:_SHOWN_CHARACTERS]!r} is no number"
    if survey.padded_number is not None:
        return f"{survey.padded_number[:_SHOWN_CHARACTERS]!r} may be a code"
    if survey.whole_digits + survey.scale > MOST_DIGITS:
        return f"they need more than {MOST_DIGITS} digits"
    return None


def _number_type(field: TextField, survey: _Survey) -> str:
    if obstacle := _obstacle(survey):
        raise field.refusal(f"holds numbers as text, and {obstacle}", f"Write {field.cast('double')}")
    if not survey.scale and survey.whole_digits <= _DIGITS_IN_BIGINT:
        return "BIGINT"
    return f"DECIMAL({MOST_DIGITS}, {survey.scale})"


def _time_type(field: TextField, survey: _Survey) -> str | None:
    if survey.are_long_durations:
        return "INTERVAL"
    if field.has_times and survey.time_type is not None:
        return survey.time_type
    if field.has_times and survey.are_mostly_times:
        raise field.refusal("has times among other values", f"Write {field.cast('timestamptz')}")
    if survey.odd_time is not None:
        reason = f"holds dates or times as text, such as {survey.odd_time[:_SHOWN_CHARACTERS]!r}"
        raise field.refusal(reason, "Convert it with strptime")
    return None


def _survey(cells: str, first_row: FirstRow) -> _Survey | None:
    """None for a field in which no text begins like a number or a date. That test needs no memory."""
    texts = f"SELECT unnest({cells}) AS cell FROM stored"
    beginning = rf"^[-+.(\s\pZ\p{{Sc}}]*\d|{_DATE_WITH_NAME}"
    if not first_row(f"SELECT 1 FROM ({texts}) WHERE regexp_matches(cell, '{beginning}') LIMIT 1"):
        return None
    distinct = f"SELECT DISTINCT cell FROM ({texts}) WHERE cell IS NOT NULL"
    row = first_row(f", cells AS ({distinct}) FROM ({_NUMBERS}) AS numbers, ({_TIMES}) AS times")
    return None if row is None else _Survey(*row)
