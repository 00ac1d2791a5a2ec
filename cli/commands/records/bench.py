"""`kraft bench`."""

import math
from collections.abc import Iterator
from typing import Annotated, Final

import typer

from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Heading, Styled, Table, count, size
from kraft.admin.operations.records.bench import BenchOptions, BenchReport, run_bench
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_size, parse_size

noun = Noun()

_BAR_WIDTH: Final = 50
_BUSY_CLIENT: Final = 0.8


@noun.command(
    task="measure the cluster",
    changes=True,
    examples=["kraft bench --records 2000 --samples 50 --replication-factor 3"],
)
async def bench(
    session: Invocation,
    records: Annotated[
        int, typer.Option(metavar="N", min=1, help="Number of records in the throughput test")
    ] = 100_000,
    record_size: Annotated[str, typer.Option("--size", metavar="SIZE", help="Size of each value")] = "1KiB",
    samples: Annotated[
        int, typer.Option(metavar="N", min=1, help="Number of records in the latency test")
    ] = 1000,
    partitions: Annotated[
        int, typer.Option(metavar="N", min=1, help="Partitions of the temporary topic")
    ] = 3,
    replication_factor: Annotated[
        int, typer.Option(metavar="N", help="Replicas of the temporary topic; -1 is the cluster's default")
    ] = -1,
) -> None:
    """Measure throughput and latency with acks=all, on a temporary topic."""
    options = BenchOptions(records, parse_size(record_size), samples, partitions, replication_factor)
    if not session.proceeds(f"load the cluster with {format_size(records * options.size)}"):
        return
    with session.progress("measuring", 3, "phases") as bar:
        report = await run_bench(session.target, options, bar.update)
    session.show(report, lambda: _view(report))


def _quantity(text: str) -> Styled:
    return Styled(text, is_quantity=True)


def _view(report: BenchReport) -> Iterator[Block]:
    options = report.options
    yield (
        f"{counted(options.records, 'record')} of {format_size(options.size)}, "
        f"partitions {options.partitions}, replication factor {options.replication_factor}, acks=all"
    )
    yield Heading("Throughput")
    rates = {"produce": report.produce, "consume": report.consume}
    yield Table(
        ("", "records/s", "bytes/s", "client CPU"),
        [
            (
                name,
                count(rate.records_per_second),
                size(rate.bytes_per_second),
                _quantity(f"{rate.client_cpu:.0%}"),
            )
            for name, rate in rates.items()
        ],
    )
    if any(rate.client_cpu > _BUSY_CLIENT for rate in rates.values()):
        yield Styled("This client's CPU was a limit. Run several at once for more load.", "yellow")
    yield Heading("Latency of single records, in ms")
    yield Table(
        ("", "p50", "p90", "p99", "max"),
        [
            (
                name,
                *(
                    _quantity(f"{ms:,.2f}")
                    for ms in (latency.p50_ms, latency.p90_ms, latency.p99_ms, latency.max_ms)
                ),
            )
            for name, latency in (("acknowledged", report.acknowledged), ("end to end", report.end_to_end))
        ],
    )
    yield Heading("End to end")
    buckets = report.end_to_end.histogram
    most = max(bucket.count for bucket in buckets)
    yield Table(
        ("up to ms", "records", ""),
        [
            (
                _quantity(f"{bucket.up_to_ms:g}"),
                count(bucket.count),
                Styled("█" * math.ceil(_BAR_WIDTH * bucket.count / most), "cyan"),
            )
            for bucket in buckets
        ],
    )
