"""Runs the SQL on stdin in DuckDB with its extension `iceberg`, and prints the rows as JSON.

DuckDB would download its extensions, so they come from packages. These packages fit one version of DuckDB,
which is not the one that kraft-node is tested with. The Makefile installs both into a folder of their own.
"""

import json
import sys
from importlib import resources
from pathlib import Path

import duckdb

if __name__ == "__main__":
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        for name in ("avro", "httpfs", "iceberg"):
            (file,) = Path(str(resources.files(f"duckdb_extension_{name}"))).rglob("*.duckdb_extension")
            database.execute(f"LOAD '{file}'")
        database.execute("SET enable_progress_bar = false")
        json.dump(database.execute(sys.stdin.read()).fetchall(), sys.stdout)
