"""Converts the result of a query for output, in DuckDB, since the times of Python end in the year 9999."""

import json
import shutil
import tempfile
from collections.abc import Iterator
from itertools import chain, count
from pathlib import Path
from typing import IO, Any, Final

import duckdb
import msgspec
import pyarrow as pa

_ROWS_AT_ONCE: Final = 10_000


def as_texts(result: pa.Table) -> Iterator[tuple[str | None, ...]]:
    """The rows as DuckDB prints them."""
    return _projected(result, "COLUMNS(*)::VARCHAR")


def as_documents(result: pa.Table) -> list[dict[str, object]]:
    """The rows as JSON objects."""
    names = with_unique_names(result).column_names
    cells = (
        f"c{number}::VARCHAR" if pa.types.is_decimal(field.type) else f"to_json(c{number})"
        for number, field in enumerate(result.schema)
    )
    return [
        dict(zip(names, map(_document, row), strict=True)) for row in _projected(result, ", ".join(cells))
    ]


def write_parquet(result: pa.Table, file: IO[bytes]) -> None:
    """Write the rows as one Parquet file. DuckDB's writer also takes the types that Arrow's refuses."""
    with tempfile.TemporaryDirectory(prefix="kraft-sql-") as folder, duckdb.connect() as database:
        path = Path(folder, "result.parquet")
        database.from_arrow(with_unique_names(result)).write_parquet(str(path), compression="zstd")
        with path.open("rb") as written:
            shutil.copyfileobj(written, file)


def with_unique_names(result: pa.Table) -> pa.Table:
    """A join repeats names. The second `id` becomes `id_1`."""
    names: list[str] = []
    for name in result.column_names:
        candidates = chain([name], (f"{name}_{number}" for number in count(1)))
        names.append(next(candidate for candidate in candidates if candidate not in names))
    return result.rename_columns(names)


def _projected(result: pa.Table, cells: str) -> Iterator[tuple[Any, ...]]:
    """`cells` calls the columns c0, c1 and so on."""
    with duckdb.connect() as database:
        database.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
        numbered = result.rename_columns([f"c{number}" for number in range(result.num_columns)])
        database.register("result", numbered)
        database.execute(f"SELECT {cells} FROM result")
        while rows := database.fetchmany(_ROWS_AT_ONCE):
            yield from rows


def _document(text: str | None) -> object:
    """The text keeps all digits of a decimal. But NaN and Infinity are no JSON, and become strings."""
    if text is None:
        return None
    try:
        return msgspec.json.decode(text, type=msgspec.Raw)
    except msgspec.DecodeError:
        return json.loads(text, parse_constant=str)
