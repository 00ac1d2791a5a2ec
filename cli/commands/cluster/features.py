"""`kraft features`: list, upgrade, downgrade and disable."""

from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Table
from kafkawire.versions.admin import UpgradeType
from kraft.admin.operations.cluster.features import (
    FeaturePlan,
    apply_feature_change,
    list_features,
    plan_feature_change,
    plan_upgrade,
)
from kraft.admin.operations.errors import invalid

_Name = Annotated[str, typer.Argument(metavar="FEATURE", help="A name from `kraft features list`")]
_Unsafe = Annotated[bool, typer.Option("--unsafe", help="Even if metadata is lost")]
_NAMED_TOPICS: Final = 20
_MAX_LEVEL: Final = 2**15 - 1
_FINAL_UPGRADES: Final = {
    "cluster.version": "Afterwards no node can go back to a release that lacks this level.",
    "kraft.version": "Afterwards the quorum is dynamic, and cannot become static again.",
}
"""Warnings of the upgrades that cannot be undone."""

noun = Noun()


@noun.command("list", task="list the features", examples=["kraft features list"])
async def list_levels(session: Invocation) -> None:
    """List each feature's level, and the levels that the brokers support."""
    found = await list_features(session.target)
    rows = [
        (feature.name, feature.level, f"{feature.min_level} to {feature.max_level}")
        for feature in found.features
    ]
    table = Table(("feature", "level", "supported"), rows, "The cluster has no features.")
    session.show(found, lambda: [table], [feature.name for feature in found.features])
    session.warn(*found.gaps)


@noun.command(
    "upgrade",
    task="upgrade features",
    changes=True,
    previews=True,
    examples=[
        "kraft features upgrade  # needs kraft-node",
        "kraft features upgrade group.version  # needs kraft-node or Kafka 4",
    ],
)
async def upgrade(
    session: Invocation,
    name: Annotated[
        str | None,
        typer.Argument(metavar="FEATURE", help="A name from `kraft features list` (default: all features)"),
    ] = None,
    to: Annotated[
        int | None,
        typer.Option(metavar="LEVEL", min=0, max=_MAX_LEVEL, help="The level (default: the highest)"),
    ] = None,
) -> None:
    """Raise a feature's level, or all levels. Older nodes may then be unable to join.

    Shows a preview unless --execute is given.
    """
    if name is not None:
        plan = await plan_feature_change(session.target, name, to, UpgradeType.UPGRADE)
        await _change(session, plan)
    elif to is not None:
        raise invalid("--to needs a feature", "Name a feature from `kraft features list`.")
    elif plans := session.previewed(await plan_upgrade(session.target)):
        await _carry_out(session, plans, plans)
    else:
        session.show(plans, lambda: ["Every feature is at its highest level already."], [])


@noun.command(
    "downgrade",
    task="downgrade {name}",
    changes=True,
    previews=True,
    examples=[
        "kraft features downgrade transaction.version --to 1  # needs kraft-node or Kafka 4",
        "kraft features downgrade group.version --to 0  # needs Apache Kafka 4",
    ],
)
async def downgrade(
    session: Invocation,
    name: _Name,
    to: Annotated[int, typer.Option(metavar="LEVEL", min=0, max=_MAX_LEVEL, help="The level; 0 is off")],
    unsafe: _Unsafe = False,
) -> None:
    """Lower a feature's level.

    Shows a preview unless --execute is given.
    """
    kind = UpgradeType.UNSAFE_DOWNGRADE if unsafe else UpgradeType.SAFE_DOWNGRADE
    await _change(session, await plan_feature_change(session.target, name, to, kind), unsafe=unsafe)


@noun.command(
    "disable",
    task="disable {name}",
    changes=True,
    previews=True,
    examples=["kraft features disable group.version  # needs kraft-node or Kafka 4"],
)
async def disable(session: Invocation, name: _Name, unsafe: _Unsafe = False) -> None:
    """Turn a feature off: lower its level to 0.

    Shows a preview unless --execute is given.
    """
    kind = UpgradeType.UNSAFE_DOWNGRADE if unsafe else UpgradeType.SAFE_DOWNGRADE
    await _change(session, await plan_feature_change(session.target, name, 0, kind), unsafe=unsafe)


async def _change(session: Invocation, plan: FeaturePlan, *, unsafe: bool = False) -> None:
    plan = session.previewed(plan)
    if plan.before == plan.after:
        session.show(plan, lambda: [f"{plan.name} is at level {plan.after} already."], [])
    else:
        await _carry_out(session, [plan], plan, unsafe=unsafe)


def _describe_rise(topics: Sequence[str], minimum: int) -> str:
    names = ", ".join(topics[:_NAMED_TOPICS])
    if len(topics) > _NAMED_TOPICS:
        names += f" and {len(topics) - _NAMED_TOPICS:,} more topics, which `-o json` lists"
    return (
        f"min.insync.replicas rises from 1 to {minimum} for {names}. Writes with acks=all then wait while "
        "fewer replicas are in sync. To keep 1, set min.insync.replicas=1 on a topic, or for the cluster "
        "after the upgrade."
    )


async def _carry_out(
    session: Invocation, plans: Sequence[FeaturePlan], result: object, *, unsafe: bool = False
) -> None:
    """Preview or apply the plans. `result` is their form in JSON."""
    action = "set " + ", ".join(f"{plan.name} to level {plan.after}" for plan in plans)
    final = [plan for plan in plans if plan.name in _FINAL_UPGRADES]
    impact = Impact.DESTROYS if final or unsafe else Impact.ALTERS
    if session.is_preview or session.asks(impact):
        session.warn(
            *(f"{plan.name} {plan.after} cannot be undone. {_FINAL_UPGRADES[plan.name]}" for plan in final)
        )
    session.warn(
        *(_describe_rise(plan.rising_topics, plan.rising_to) for plan in plans if plan.rising_topics)
    )
    if session.proceeds(action, impact):
        await apply_feature_change(session.target, *plans)
        session.done(action)
    rows = [(plan.name, plan.before, plan.after) for plan in plans]
    session.show(result, lambda: [Table(("feature", "before", "after"), rows)], [plan.name for plan in plans])
