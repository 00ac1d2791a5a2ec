"""`python -m interop iceberg`: four readers must find exactly the committed records."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path
from typing import Final

from interop.iceberg.trial import cluster_settings, tables_after_faults
from interop.targets import Unavailable
from kraft.launch.local_cluster import LocalCluster, plan_cluster

NAME: Final = "iceberg"


def run_readers() -> int:
    """Returns the exit status. Raises Unavailable."""
    with tempfile.TemporaryDirectory(prefix="kraft-interop-") as folder:
        return asyncio.run(_run(Path(folder)))


async def _run(folder: Path) -> int:
    try:
        from interop.iceberg import readers
    except ModuleNotFoundError as error:
        raise Unavailable(f"{error.name} is not installed. `make interop` installs it.") from None
    readers.install_spark()
    cluster = LocalCluster(plan_cluster(1, 3, folder / "nodes"), cluster_settings(folder / "bucket"))
    status = 0
    async with tables_after_faults(cluster, folder / "bucket") as outcome:
        for name, read in (readers.PYTHON_READERS | {"Spark": readers.by_spark}).items():
            for topic, expected in outcome.expected.items():
                found = sorted(await asyncio.to_thread(read, outcome.url, topic))
                verdict = (
                    "exactly the committed records"
                    if found == expected
                    else f"NOT the {len(expected)} expected"
                )
                print(f"{name}, {topic}: {len(found)} rows, {verdict}", flush=True)
                status |= found != expected
    return status
