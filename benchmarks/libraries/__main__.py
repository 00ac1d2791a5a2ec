"""Do one piece of work in a fresh process, and print its cost for one record as JSON.

python -m benchmarks.libraries LIBRARY WORK SERVERS TOPIC RECORDS BYTES [BYTES …]
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import random
import statistics
import sys
from typing import cast

from benchmarks.libraries.work import Cost, Library, Stopwatch


async def cost_of(
    library: Library, work: str, servers: str, topic: str, count: int, sizes: list[int]
) -> Cost:
    """The mean cost of a record; for `echo`, the median."""
    values = random.Random(0).choices([os.urandom(size) for size in sizes], k=count)
    if work.endswith("echo"):
        costs, watch = [], Stopwatch()
        async for _ in getattr(library, work)(servers, topic, values):
            costs.append(watch.read())
            watch = Stopwatch()
        return Cost(*map(statistics.median, zip(*costs, strict=True)))
    if work == "produce":
        total = await library.produce(servers, topic, values)
    else:
        read = library.consume if work == "consume" else library.iterate
        total = await read(servers, topic, sum(map(len, values)))
    return Cost(total.wall / count, total.cpu / count)


def main(name: str, work: str, servers: str, topic: str, count: str, *sizes: str) -> None:
    """Run on asyncio's own event loop."""
    library = cast(Library, importlib.import_module(f"benchmarks.libraries.with_{name.replace('-', '_')}"))
    print(json.dumps(asyncio.run(cost_of(library, work, servers, topic, int(count), list(map(int, sizes))))))


if __name__ == "__main__":
    main(*sys.argv[1:])
