"""Do pieces of work in a fresh process, and print each one's cost for one record as JSON.

python -m benchmarks.libraries LIBRARY WORK:TOPIC[,WORK:TOPIC…] SERVERS RECORDS KEYED BYTES [BYTES …]

With KEYED=1, each record has a key of its own.
"""

import asyncio
import importlib
import json
import os
import random
import statistics
import sys
from typing import cast

from benchmarks.libraries.work import KEY_BYTES, Cost, Keys, Library, Stopwatch


async def cost_of(
    library: Library, work: str, servers: str, topic: str, values: list[bytes], keys: Keys
) -> Cost:
    """The mean cost of a record; for `echo`, the median."""
    if work.endswith("echo"):
        costs = []
        watch = Stopwatch()
        async for _ in getattr(library, work)(servers, topic, values):
            costs.append(watch.read())
            watch = Stopwatch()
        return Cost(*map(statistics.median, zip(*costs, strict=True)))
    if work.startswith("produce"):
        total = await getattr(library, work)(servers, topic, values, keys)
    else:
        read = library.consume if work == "consume" else library.iterate
        total = await read(servers, topic, sum(map(len, values)))
    return Cost(total.wall / len(values), total.cpu / len(values))


def main(name: str, tasks: str, servers: str, count: str, keyed: str, *sizes: str) -> None:
    """Run on asyncio's own event loop."""
    library = cast(Library, importlib.import_module(f"benchmarks.libraries.with_{name.replace('-', '_')}"))
    values = random.Random(0).choices([os.urandom(int(size)) for size in sizes], k=int(count))
    keys: Keys = [None] * len(values)
    if int(keyed):
        values = [b"%*d" % (KEY_BYTES, number) + value[KEY_BYTES:] for number, value in enumerate(values)]
        keys = [value[:KEY_BYTES] for value in values]
    costs = {}
    for task in tasks.split(","):
        work, topic = task.split(":")
        costs[work] = asyncio.run(cost_of(library, work, servers, topic, values, keys))
    print(json.dumps(costs))


if __name__ == "__main__":
    main(*sys.argv[1:])
