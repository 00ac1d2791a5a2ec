"""Run every client with TLS, mutual TLS and each SASL mechanism, and write docs/security/clients.md.

Only a run of all clients against kraft-node writes the page. The exit status is 1 if a step fails.
"""

import argparse
import asyncio
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from interop import apache_kafka
from interop.clients import InstallError, every_client, prepare
from interop.execution import Report
from interop.security import servers
from interop.security.clients import java_files, page, run
from interop.security.clients.rows import MODES, ROWS, Row
from interop.security.wire import SetupError
from interop.targets import Unavailable
from kraft.launch.children import StartError, concurrently

_AT_ONCE = 2


async def _run_all(folder: Path, rows: Sequence[Row], jars: Path | None) -> tuple[str, dict[Row, Report]]:
    free = asyncio.Semaphore(_AT_ONCE)

    async def one(row: Row) -> Report:
        async with free:
            report = await run.run(server, row)
        print(f"{row.name}: {', '.join(page.cell(mode, report) for mode in MODES)}", flush=True)
        for mode in MODES:
            if page.cell(mode, report) == page.SILENT:
                print(f"  {mode}, wrong credentials: {report.outcome(f'{mode} wrong credentials').detail}")
        for line in run.failures(report):
            print(f"  {line}", flush=True)
        return report

    async with servers.ours(folder) if jars is None else servers.kafka(folder, jars) as server:
        await run.prepare(server, rows)
        if any(row.store for row in rows):
            await asyncio.to_thread(java_files.write_stores, server.credentials)
        return server.title, dict(zip(rows, await concurrently([one(row) for row in rows]), strict=True))


def main() -> int:
    """Returns the exit status."""
    names = [row.name for row in ROWS]
    parser = argparse.ArgumentParser(prog="python -m interop.security.clients", description=__doc__)
    parser.add_argument("clients", nargs="*", metavar="CLIENT", help=", ".join(names))
    parser.add_argument("--kafka", action="store_true", help="run against Apache Kafka")
    chosen = parser.parse_args()
    if unknown := set(chosen.clients) - set(names):
        parser.error(f"unknown: {', '.join(sorted(unknown))}; there are {', '.join(names)}")
    rows = [row for row in ROWS if row.name in (chosen.clients or names)]
    try:
        for row in rows:
            if row.client is not None:
                prepare(every_client()[row.client])
        jars = apache_kafka.download(apache_kafka.CACHE) if chosen.kafka else None
        with tempfile.TemporaryDirectory(prefix="kraft-clients-") as folder:
            title, reports = asyncio.run(_run_all(Path(folder), rows, jars))
    except (InstallError, SetupError, StartError, Unavailable) as error:
        print(error, file=sys.stderr)
        return 1
    if not chosen.clients and not chosen.kafka:
        page.PAGE.write_text(page.generated(title, reports), encoding="utf-8")
    return int(any(map(run.failures, reports.values())))


if __name__ == "__main__":
    sys.exit(main())
