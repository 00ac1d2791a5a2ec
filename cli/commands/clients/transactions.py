"""`kraft transactions`: finds and aborts transactions that hold up consumers."""

import time
from collections.abc import Iterator
from typing import Annotated

import typer
from msgspec.structs import replace

from cli.commands.clients.group_views import partitions_cell
from cli.frame.changes import Impact
from cli.frame.completion import complete_topics, live_names
from cli.frame.execution import DEGRADED, UNAVAILABLE
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.patterns import TOPICS, NameKind
from cli.terminal.tables import Block, Cell, Fields, Heading, Remark, Table
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import Target
from kraft.admin.operations.transactions import aborting, listing
from kraft.admin.operations.transactions.hanging import (
    DEFAULT_AGE_MS,
    PartitionTransaction,
    PartitionTransactions,
    find_hanging,
)
from kraft.admin.operations.transactions.listing import TransactionDetails
from kraft.admin.operations.units import format_duration, parse_duration_ms
from kraft.admin.operations.visibility import hidden_topics, hidden_transactions

noun = Noun()


def _complete_ids(ctx: typer.Context) -> list[str]:
    async def names(target: Target) -> list[str]:
        return [
            transaction.transactional_id
            for transaction in (await listing.list_transactions(target)).transactions
        ]

    return live_names(ctx, names)


async def _open_ids(session: Invocation) -> set[str]:
    found = await listing.list_transactions(session.target, only_open=True)
    session.warn(*found.gaps)
    return {transaction.transactional_id for transaction in found.transactions}


@noun.command("list", task="list the transactions", examples=["kraft transactions list --open"])
async def list_transactions(
    session: Invocation,
    only_open: Annotated[bool, typer.Option("--open", help="Only transactions that have not ended")] = False,
) -> None:
    """List each transactional id with the state of its latest transaction."""
    found = await listing.list_transactions(session.target, only_open=only_open)
    found = replace(found, gaps=await hidden_transactions(session.target) + found.gaps)
    rows = (
        (
            transaction.transactional_id,
            transaction.state,
            transaction.producer_id,
            _age(transaction.started_ms),
            format_duration(transaction.timeout_ms),
            partitions_cell(transaction.partitions),
        )
        for transaction in found.transactions
    )
    table = Table(
        ("transactional id", "state", "producer", "open for", "timeout", "partitions"),
        rows,
        Remark("no transactions"),
    )
    session.show(found, lambda: [table], (transaction.transactional_id for transaction in found.transactions))
    session.warn(*found.gaps)


@noun.command(
    "describe",
    task="describe transaction {name!r}",
    examples=["kraft transactions describe checkout-1  # needs a producer with this transactional.id"],
)
async def describe(
    session: Invocation,
    name: Annotated[
        str, typer.Argument(metavar="ID", help="The transactional id", autocompletion=_complete_ids)
    ],
) -> None:
    """Show a transaction's state, producer and partitions."""
    found = await listing.describe_transaction(session.target, name)
    session.show(found, lambda: [_fields(found)], [name])


@noun.command(
    "hanging",
    task="find hanging transactions",
    examples=["kraft transactions hanging --topic orders --older-than 1m"],
)
async def hanging(
    session: Invocation,
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="Search only this topic or pattern; can be repeated",
            autocompletion=complete_topics,
        ),
        TOPICS,
    ] = None,
    older_than: Annotated[
        str, typer.Option(metavar="DURATION", help="The time since the last write")
    ] = format_duration(DEFAULT_AGE_MS),
) -> int:
    """Find transactions that no coordinator will end.

    A hanging transaction blocks read_committed consumers and compaction.
    Exit status: 0 none, 3 some were found, 4 none were found in an incomplete search.
    """
    found = await find_hanging(session.target, parse_duration_ms(older_than), topics or ())
    if not topics:
        found = replace(found, gaps=await hidden_topics(session.target) + found.gaps)
    session.show(
        found,
        lambda: _hanging_view(found),
        (f"{transaction.topic}-{transaction.partition}" for transaction in found.transactions),
    )
    session.warn(*found.gaps)
    if found.transactions:
        return DEGRADED
    return UNAVAILABLE if found.gaps else 0


@noun.command(
    "abort",
    task="abort the transaction",
    changes=True,
    previews=True,
    examples=[
        "kraft transactions abort checkout-1 --execute  # needs an ongoing transaction",
        "kraft transactions abort --topic orders --partition 0 --start-offset 10  # needs a hanging one",
    ],
)
async def abort(
    session: Invocation,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="ID", help="The id of an ongoing transaction, or a pattern", autocompletion=_complete_ids
        ),
        NameKind("open transaction", _open_ids),
    ] = None,
    *,
    topic: Annotated[
        str | None,
        typer.Option(
            "--topic",
            metavar="TOPIC",
            help="The topic of a hanging transaction",
            autocompletion=complete_topics,
        ),
    ] = None,
    partition: Annotated[int | None, typer.Option(metavar="N", help="Its partition")] = None,
    start_offset: Annotated[int | None, typer.Option(metavar="OFFSET", help="Its first offset")] = None,
) -> None:
    """Abort a transaction, so that read_committed consumers skip its records.

    Shows a preview unless --execute is given. An abort by id also fences the producer, which must restart.
    """
    plan: TransactionDetails | PartitionTransaction
    if name is not None and (topic, partition, start_offset) == (None, None, None):
        plan = session.previewed(await aborting.plan_abort(session.target, name))
        view: list[Block] = [_fields(plan)]
    elif name is None and topic is not None and partition is not None and start_offset is not None:
        plan = session.previewed(
            await aborting.plan_hanging_abort(session.target, topic, partition, start_offset)
        )
        name = f"{topic}-{partition}"
        view = [_hanging_table(plan)]
    else:
        raise invalid(
            "the options do not identify exactly one transaction",
            "Pass either an id, or --topic, --partition and --start-offset.",
        )
    if not session.proceeds(f"abort the transaction of {name}", Impact.DESTROYS):
        session.show(plan, lambda: view, [name])
        return
    if isinstance(plan, TransactionDetails):
        await aborting.apply_abort(session.target, plan)
    else:
        await aborting.apply_hanging_abort(session.target, plan)
    session.done(f"aborted the transaction of {name}")
    session.show(plan, session.finished.values, [name])


def _fields(transaction: TransactionDetails) -> Fields:
    return Fields(
        {
            "transactional id": transaction.transactional_id,
            "state": transaction.state,
            "coordinator": f"broker {transaction.coordinator}",
            "producer": f"{transaction.producer_id}, epoch {transaction.producer_epoch}",
            "open for": _age(transaction.started_ms),
            "timeout": format_duration(transaction.timeout_ms),
            "partitions": partitions_cell(transaction.partitions),
        }
    )


def _hanging_table(*transactions: PartitionTransaction) -> Table:
    rows = [
        (
            *transaction.position,
            transaction.producer_id,
            transaction.producer_epoch,
            _age(transaction.last_write_ms),
        )
        for transaction in transactions
    ]
    header = ("topic", "partition", "start offset", "producer", "epoch", "idle for")
    return Table(header, rows, "no hanging transactions were found")


def _hanging_view(found: PartitionTransactions) -> Iterator[Block]:
    yield _hanging_table(*found.transactions)
    if found.transactions:
        yield Heading("Next step")
    for topic, partition, offset in (transaction.position for transaction in found.transactions):
        yield shell_safe(
            t"kraft transactions abort --topic {topic} --partition {partition} --start-offset {offset}"
        )


def _age(since_ms: int | None) -> Cell:
    if since_ms is None or since_ms < 0:
        return None
    return format_duration(max(0, round(time.time() * 1000 - since_ms, -3)))
