"""Do one piece of work in a fresh process, and print its cost for one record as JSON.

python -m benchmarks.libraries LIBRARY WORK SERVERS TOPIC RECORDS BYTES
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import statistics
import sys
from typing import cast

from benchmarks.libraries.work import Cost, Library, Stopwatch


async def cost_of(library: Library, work: str, servers: str, topic: str, count: int, size: int) -> Cost:
    """The mean cost of a record; for `echo`, the median."""
    values = [os.urandom(size)] * count
    if work == "echo":
        costs, watch = [], Stopwatch()
        async for _ in library.echo(servers, topic, values):
            costs.append(watch.read())
            watch = Stopwatch()
        return Cost(*map(statistics.median, zip(*costs, strict=True)))
    if work == "produce":
        total = await library.produce(servers, topic, values)
    else:
        read = library.consume if work == "consume" else library.iterate
        total = await read(servers, topic, count * size)
    return Cost(total.wall / count, total.cpu / count)


def main(name: str, work: str, servers: str, topic: str, count: str, size: str) -> None:
    """Run on asyncio's own event loop."""
    library = cast(Library, importlib.import_module(f"benchmarks.libraries.with_{name.replace('-', '_')}"))
    print(json.dumps(asyncio.run(cost_of(library, work, servers, topic, int(count), int(size)))))


if __name__ == "__main__":
    main(*sys.argv[1:])
