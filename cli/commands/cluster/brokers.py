"""`kraft brokers`: list, describe, drain and unregister."""

from collections.abc import Iterator
from typing import Annotated

import typer

from cli.commands.cluster.cluster import broker_table, node_state_cell
from cli.commands.cluster.config_views import config_table
from cli.commands.cluster.log_dirs import directory_table
from cli.commands.cluster.options import BrokerId
from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Block, Fields, Heading
from kafkawire.private.autopilot import DrainChoice
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.autopilot import describe_autopilot, follow_drain, node_of, set_drain
from kraft.admin.operations.cluster.brokers import (
    BrokerDetail,
    apply_unregistration,
    describe_broker,
    plan_unregistration,
)
from kraft.admin.operations.cluster.overview import describe_cluster
from kraft.admin.operations.errors import invalid, not_found
from kraft.admin.operations.safe_text import counted

noun = Noun()


@noun.command("list", task="list the brokers", examples=["kraft brokers list"])
async def list_brokers(session: Invocation) -> None:
    """List the brokers with their state, address, rack and share of the partitions."""
    overview = await describe_cluster(session.target)
    session.show(
        {"brokers": overview.brokers},
        lambda: [broker_table(overview)],
        [broker.node_id for broker in overview.brokers],
    )
    session.warn(*overview.hidden)


@noun.command("describe", task="describe broker {broker}", examples=["kraft brokers describe 1"])
async def describe(session: Invocation, broker: BrokerId) -> None:
    """Show a broker's partitions, disks, and the configs that differ from the default."""
    detail = await describe_broker(session.target, broker)
    session.show(detail, lambda: _view(detail), [broker])
    session.warn(*detail.gaps)


@noun.command(
    "drain",
    task="drain broker {broker}",
    changes=True,
    examples=["kraft brokers drain 4  # needs a fourth broker", "kraft brokers drain 1 --undo"],
)
async def drain(
    session: Invocation,
    broker: BrokerId,
    *,
    placed: Annotated[bool, typer.Option("--placed", help="Also move manually assigned replicas")] = False,
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Return once the drain has begun")] = False,
    undo: Annotated[bool, typer.Option("--undo", help="Let the broker receive replicas again")] = False,
) -> None:
    """Decommission a broker: move its replicas away, assign it no new ones, and remove it from the quorum.

    The cluster does the work, even with the autopilot off, and after Ctrl-C.
    """
    if undo and placed:
        raise invalid("--undo and --placed cannot be used together", "Leave one out.")
    if not session.proceeds(f"undo the drain of broker {broker}" if undo else f"drain broker {broker}"):
        await _preview_drain(session, broker)
        return
    await set_drain(session.target, DrainChoice(broker, not undo, placed))
    if not undo:
        session.done(
            shell_safe(t"broker {broker} stays draining, until `kraft brokers drain {broker} --undo`")
        )
    node = node_of(await describe_autopilot(session.target), broker)
    if not undo and not no_wait:
        total = node.replicas
        with session.progress("draining", total, unit="replicas") as bar:
            node = await follow_drain(session.target, broker, lambda now: bar.update(total - now.replicas))
    if undo:
        line = f"Broker {broker} can receive replicas again."
    elif node.state == "drained":
        line = shell_safe(
            t"Broker {broker} is empty. Stop it, then run `kraft brokers unregister {broker} --execute`."
        )
    else:
        line = f"Broker {broker} is draining, with {counted(node.replicas, 'replica')} left."
    session.show(node, lambda: [line], [broker])


async def _preview_drain(session: Invocation, broker: int) -> None:
    status = await describe_autopilot(session.target)
    if all(broker_status.node_id != broker for broker_status in status.nodes):
        raise not_found("broker", str(broker), ())
    node = node_of(status, broker)
    line = f"Broker {broker} is {node.state}, and has {counted(node.replicas, 'replica')}."
    session.show(node, lambda: [line], [broker])


@noun.command(
    "unregister",
    task="unregister broker {broker}",
    changes=True,
    previews=True,
    examples=["kraft brokers unregister 4 --execute  # needs a stopped broker"],
)
async def unregister(
    session: Invocation,
    broker: BrokerId,
    force: Annotated[bool, typer.Option("--force", help="Even if the broker still has replicas")] = False,
) -> None:
    """Permanently remove a stopped broker from the cluster.

    Shows a preview unless --execute is given.
    """
    node = await plan_unregistration(session.target, broker, force=force)
    line = f"Broker {broker} is down, and has {counted(node.replicas, 'replica')}."
    if session.proceeds(f"unregister broker {broker}", Impact.DESTROYS):
        await apply_unregistration(session.target, node)
        session.done(f"unregistered broker {broker}")
        line = f"Unregistered broker {broker}."
    session.show(node, lambda: [line], [broker])


def _view(detail: BrokerDetail) -> Iterator[Block]:
    node = detail.node
    yield Fields(
        {
            "broker": node.node_id,
            "state": node_state_cell(node, "green"),
            "roles": ", ".join(node.roles)
            + (" (active)" if node.active_controller else "")
            + (" (learner)" if node.learner else ""),
            "address": node.address,
            **({} if node.machine is None else {"machine": node.machine}),
            "rack": node.rack,
            "leads": f"{node.leaders} (preferred for {node.preferred})" if detail.are_listed else None,
            "replicas": f"{node.replicas} ({node.in_sync} in sync)" if detail.are_listed else None,
        }
    )
    if not detail.gaps:
        yield from (Heading("Log directories"), directory_table(detail.directories))
        yield from (Heading("Configs"), config_table(detail.configs))
