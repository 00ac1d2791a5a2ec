"""The warnings that a view's fields may earn. A query's use of a field, and the field's values, decide."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from kraft.iceberg.field_usage import Use

_NUMBER: Final = r"\s*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?\s*"
_DURATION: Final = r"-?\d+:\d\d:\d\d(\.\d+)?"
_SURVEY: Final = f"""
    SELECT count(*) FILTER (is_number),
           count(*) FILTER (NOT is_number AND trim(cell) <> ''),
           min(cell) FILTER (NOT is_number),
           bool_or(regexp_matches(cell, '^0\\d')) FILTER (is_number)
               AND count(DISTINCT length(cell)) FILTER (is_number) = 1,
           bool_and(regexp_full_match(cell, '{_DURATION}'))
               AND bool_or(regexp_matches(cell, '^(-|\\d\\d\\d)'))
    FROM (SELECT cell, regexp_full_match(cell, '{_NUMBER}') AS is_number FROM cells WHERE cell IS NOT NULL)
"""

_DATE: Final = r"^(\d+[-/. ]\d+[-/. ]\d+)([ T]|$)"
_DATE_FORMATS: Final = ["%Y-%m-%d", "%y-%m-%d", "%d-%m-%Y", "%d-%m-%y", "%m-%d-%Y", "%m-%d-%y"]
_SORTABLE_TIME: Final = r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d.*)?|\d\d(:\d\d){1,2}(\.\d+)?"
_TIMES: Final = f"""
    SELECT min(cell) FILTER (NOT regexp_full_match(cell, '{_SORTABLE_TIME}'))
    FROM cells WHERE trim(cell) <> ''
    HAVING bool_and(
        regexp_full_match(trim(cell), '\\d\\d?(:\\d\\d?){{1,2}}([^:].*)?')
        OR try_cast(cell AS timestamp) IS NOT NULL
        OR try_strptime(
            regexp_replace(regexp_extract(trim(cell), '{_DATE}', 1), '[/. ]', '-', 'g'), {_DATE_FORMATS}
        ) IS NOT NULL
    )
"""
"""If all values are dates or times that DuckDB's `read_csv` would type: one that is not in ISO 8601."""

FirstRow = Callable[[str], tuple[Any, ...] | None]
"""Runs a query over the relation `stored`."""


class _Survey(NamedTuple):
    """The distinct values of a text field. `marker` is a value that is no number.

    Codes, such as 01067 and 10115, have leading zeros and one length. Durations sort rightly as text, unless
    one is negative or has 100 hours or more. `odd_time` is set if the values are dates or times that do not.
    """

    numbers: int
    words: int
    marker: str | None
    are_codes: bool
    are_long_durations: bool
    odd_time: str | None


class FieldDoubts:
    """Collects the doubts while a view is written. `aliases` has the further names of each field."""

    def __init__(self) -> None:
        self.aliases: dict[str, set[str]] = defaultdict(set)
        self._doubts: list[tuple[str, Use, str]] = []
        self._texts: list[tuple[str, str]] = []

    def add(self, uses: Use, warning: str, field: str) -> None:
        """Warn a query that has any of the `uses` of a field."""
        self._doubts.append((field, uses, warning))

    def add_texts(self, field: str, cells: str) -> None:
        """Check a field that the view shows as text. `cells` is the list of its texts in one row.

        CSV files and decimals in JSON have numbers as text, and Iceberg has no type for durations or for very
        long numbers. No table records this, so the values decide.
        """
        self._texts.append((field, cells))

    def warnings(self, use_of: Callable[[str], Use], first_row: FirstRow) -> Iterator[str]:
        """The warnings for one query."""

        def is_used(field: str, uses: Use) -> bool:
            return any(use_of(name) & uses for name in (field, *self.aliases[field]))

        yield from (warning for field, uses, warning in self._doubts if is_used(field, uses))
        for field, cells in self._texts:
            is_ordered = is_used(field, Use.ORDERED)
            if not is_ordered and not is_used(field, Use.TESTED_FOR_NULL):
                continue
            if (survey := _survey(cells, first_row)) is None:
                continue
            has_numbers = survey.numbers > survey.words and not survey.are_codes
            if has_numbers and is_ordered:
                yield f"{field} holds numbers as text, so it is sorted as text. Cast it, as in {_cast(field)}"
            elif has_numbers and survey.marker is not None:
                yield (
                    f"{field} holds numbers as text, and {survey.marker[:20]!r} does not count as null. "
                    f"Cast it, as in {_cast(field)}"
                )
            elif survey.are_long_durations and is_ordered:
                cast = _cast(field, "interval")
                yield f"{field} holds durations as text, so it is sorted as text. Cast it, as in {cast}"
            elif survey.odd_time is not None and is_ordered:
                yield (
                    f"{field} holds dates or times as text, such as {survey.odd_time[:30]!r}, so it is "
                    "sorted as text. Convert it with strptime"
                )


def _survey(cells: str, first_row: FirstRow) -> _Survey | None:
    """None for a field in which no text begins like a number. That test needs no memory."""
    texts = f"SELECT unnest({cells}) AS cell FROM stored"
    if not first_row(rf"SELECT 1 FROM ({texts}) WHERE regexp_matches(cell, '^\s*[-+.]*\d') LIMIT 1"):
        return None
    row = first_row(f", cells AS (SELECT DISTINCT cell FROM ({texts})) SELECT *, ({_TIMES}) FROM ({_SURVEY})")
    return None if row is None else _Survey(*row)


def _cast(field: str, kind: str = "double") -> str:
    name = field if field.isidentifier() else '"' + field.replace('"', '""') + '"'
    return f"try_cast({name} as {kind})"
