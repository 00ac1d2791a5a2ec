"""Send every request as every principal to kraft-node and to Apache Kafka, and write docs/security/matrix.md.

The exit status is 1 if an answer differs.
"""

import argparse
import asyncio
import sys
import tempfile
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from interop import apache_kafka
from interop.security import servers
from interop.security.matrix import page, recording
from interop.security.matrix.run import USERS, answers_of
from interop.security.wire import SetupError
from interop.targets import Unavailable
from kraft.launch.children import StartError


async def _ask(starting: AbstractAsyncContextManager[servers.Server]) -> tuple[str, recording.Answers]:
    async with starting as server:
        print(f"asking {server.title} …", flush=True)
        return server.title, await answers_of(server)


def _compare(folder: Path, *, recorded: bool) -> int:
    if not recorded:
        jars = apache_kafka.download(apache_kafka.CACHE)
        recording.write(*asyncio.run(_ask(servers.kafka(folder / "kafka", jars, USERS))))
    kafka_title, kafka = recording.read()
    title, ours = asyncio.run(_ask(servers.ours(folder / "ours", USERS)))
    found = recording.differences(ours, kafka)
    page.PAGE.write_text(page.generated(title, kafka_title, ours, found), encoding="utf-8")
    for each in found:
        print(each)
    print(f"{sum(map(len, ours.values()))} answers, {len(found)} kinds of differences")
    return int(bool(found))


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m interop.security.matrix", description=__doc__)
    parser.add_argument("--recorded", action="store_true", help="use Kafka's recorded answers; needs no Java")
    recorded = parser.parse_args().recorded
    try:
        with tempfile.TemporaryDirectory(prefix="kraft-matrix-") as folder:
            return _compare(Path(folder), recorded=recorded)
    except (SetupError, StartError, Unavailable) as error:
        print(error, file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
