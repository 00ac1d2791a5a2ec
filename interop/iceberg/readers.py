"""Each reader returns the column `n` of a topic's table, through the REST catalog at `url`."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import polars
from pyiceberg.catalog import load_catalog
from pyiceberg.table import Table

from interop import jvm
from interop.clients import CACHE
from interop.targets import Unavailable

_HERE: Final = Path(__file__).parent
_DUCKDB: Final = Path(sys.prefix, "duckdb-reader")
_READER_SECONDS: Final = 600
_OPENED: Final = ("java.lang", "java.nio", "java.util", "java.net", "sun.nio.ch", "sun.util.calendar")


def _load(url: str, topic: str) -> Table:
    with contextlib.closing(load_catalog("kraft", type="rest", uri=url)) as catalog:
        return catalog.load_table(("topics", topic))


def by_pyiceberg(url: str, topic: str) -> list[int]:
    """PyIceberg's own scan."""
    return list(_load(url, topic).scan().to_arrow()["n"].to_pylist())


def by_polars(url: str, topic: str) -> list[int]:
    """Polars' native scan."""
    return list(polars.scan_iceberg(_load(url, topic)).select("n").collect()["n"].to_list())


def in_duckdb(statements: str) -> Any:
    """The rows of the last statement, from a DuckDB that has the extension `iceberg`."""
    if not _DUCKDB.exists():
        raise Unavailable("DuckDB's extensions are not installed. `make interop` installs them.")
    done = subprocess.run(
        [sys.executable, "-P", _HERE / "duckdb_reader.py"],
        input=statements.encode(),
        env=os.environ | {"PYTHONPATH": str(_DUCKDB)},
        capture_output=True,
        timeout=_READER_SECONDS,
        check=False,
    )
    if done.returncode:
        raise OSError("DuckDB has failed: " + jvm.tail(done.stderr))
    return json.loads(done.stdout)


def by_duckdb(url: str, topic: str) -> list[int]:
    """DuckDB's extension `iceberg`."""
    attach = f"ATTACH '' AS kraft (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none')"
    return [number for (number,) in in_duckdb(f'{attach}; SELECT n FROM kraft.topics."{topic}"')]


def install_spark() -> Path:
    """The folder with Spark's jars. Raises Unavailable."""
    return jvm.fetch(_HERE / "spark.xml", CACHE / "spark")


def by_spark(url: str, topic: str) -> list[int]:
    """Spark with Iceberg's Java library."""
    options = [*jvm.SHORT_LIVED, *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in _OPENED)]
    command = jvm.java(install_spark(), str(_HERE / "SparkReader.java"), url, topic, options=options)
    done = subprocess.run(command, capture_output=True, timeout=_READER_SECONDS, check=False)
    if done.returncode:
        causes = (
            line for line in done.stderr.splitlines() if b" INFO " not in line and not line.startswith(b"\t")
        )
        raise OSError("Spark has failed: " + jvm.tail(b"\n".join(causes)))
    return [int(line.removeprefix(b"n=")) for line in done.stdout.splitlines() if line.startswith(b"n=")]


PYTHON_READERS: Final[dict[str, Callable[[str, str], list[int]]]] = {
    "PyIceberg": by_pyiceberg,
    "Polars": by_polars,
    "DuckDB": by_duckdb,
}
