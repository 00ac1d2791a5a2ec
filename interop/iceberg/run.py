"""`python -m interop iceberg` tries four readers, and `debezium` compares tables with PostgreSQL."""

import asyncio
import os
import random
import shutil
import tempfile
from pathlib import Path
from typing import Final

from interop.iceberg.trial import cluster_settings, tables_after_faults
from interop.targets import Unavailable
from kraft.launch.local_cluster import LocalCluster, plan_cluster

NAME: Final = "iceberg"
CDC: Final = "debezium"


def run_readers() -> int:
    """Returns the exit status. Raises Unavailable."""
    with tempfile.TemporaryDirectory(prefix="kraft-interop-") as folder:
        return asyncio.run(_run(Path(folder)))


def run_cdc() -> int:
    """Returns the exit status, and keeps the logs of a failed run. Raises Unavailable."""
    try:
        from interop.iceberg.capture import compare_with_postgres
    except ModuleNotFoundError as error:
        raise Unavailable(f"{error.name} is not installed. `make interop` installs it.") from None
    seed = int(os.environ.get("SEED") or random.randrange(10**6))
    folder = Path(tempfile.mkdtemp(prefix="kraft-interop-"))
    print(f"Debezium and PostgreSQL with SEED={seed}; the logs are in {folder}", flush=True)
    if not asyncio.run(compare_with_postgres(folder, random.Random(seed))):
        return 1
    shutil.rmtree(folder)
    return 0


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
