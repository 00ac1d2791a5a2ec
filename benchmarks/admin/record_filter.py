"""A filter over 1 GB of JSON records of 1 KiB: `kraft consume` beside `kcat | jq`, in one run.

Both read the same six partitions from the page cache, and must print the same records. The times include the
start of the programs. A string can be searched in the bytes; a comparison of numbers parses every record.
"""

import asyncio
import json
import resource
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, Other
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic

TOPIC = "orders"
SIZE = 1024
FILTERS = {
    "a string": ("customer.name=customer-77", '.customer.name == "customer-77"'),
    "a number": ("total>9990", ".total > 9990"),
    "a number that half the records match": ("total>=5000", ".total >= 5000"),
}
"""The same condition for `--field` and for jq."""


class _Run(NamedTuple):
    seconds: float
    cpu: float
    lines: list[int]
    """The sorted hashes of the printed lines."""


async def measure(bench: Bench) -> Sequence[Figure]:
    """The time of each filter, beside the time of `kcat | jq`."""
    if not (shutil.which("kcat") and shutil.which("jq")):
        bench.say("skipped: install kcat and jq")
        return []
    count = bench.rounds(1_000_000, 100_000)
    figures = []
    async with bench.cluster(1, 1) as cluster, Target(cluster.plan.bootstrap, timeout=120) as target:
        await create_topic(target, TOPIC, partitions=6)
        await produce_records(target, TOPIC, _orders(count))
        consume = f"{shlex.quote(sys.executable)} -m kraft consume {TOPIC} -b {target.address} --exit"
        for name, (field, condition) in FILTERS.items():
            ours = await asyncio.to_thread(_run, f"{consume} --field '{field}'")
            theirs = await asyncio.to_thread(
                _run, f"kcat -Ceq -b {target.address} -t {TOPIC} | jq -c 'select({condition})'"
            )
            if not ours.lines or ours.lines != theirs.lines:
                raise ClientFailedError(f"kraft and jq find different records for {field}")
            note = f"{ours.cpu:.1f} against {theirs.cpu:.1f} CPU-s"
            label = f"kraft consume filters {count * SIZE / 1e9:.1f} GB by {name}"
            figures.append(
                Figure(label, ours.seconds, "s", note=note, beside=(Other("kcat with jq", theirs.seconds),))
            )
    return figures


def _orders(count: int) -> Iterator[RecordDraft]:
    items = [{"sku": f"sku-{n}", "name": f"article number {n}", "quantity": n} for n in range(8)]
    listed = json.dumps(items, separators=(",", ":"))
    for n in range(count):
        text = f'{{"id":{n},"customer":{{"name":"customer-{n % 5000}"}},"total":{n * 7 % 10_000},'
        text += f'"items":{listed},"note":"{"leave it at the door " * 50}'
        yield RecordDraft(f'{text[: SIZE - 2]}"}}'.encode(), b"order-%d" % n)


def _run(command: str) -> _Run:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    began = time.perf_counter()
    with subprocess.Popen(command, shell=True, stdout=subprocess.PIPE, bufsize=1 << 16) as process:
        lines = list(map(hash, process.stdout))
    if process.returncode:
        raise ClientFailedError(f"status {process.returncode} of {command}")
    seconds = time.perf_counter() - began
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return _Run(seconds, cpu, sorted(lines))
