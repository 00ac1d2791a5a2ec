"""`kraft quotas`: the rate limits of users, clients and addresses."""

from typing import Annotated

import typer

from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.options import assignments
from cli.frame.patterns import for_each
from cli.terminal.tables import Remark, Table
from kraft.admin.operations.access import quotas
from kraft.admin.operations.access.quotas import BYTE_RATES, DEFAULT_NAME, QuotaHolder
from kraft.admin.operations.units import format_size

noun = Noun()

_User = Annotated[str | None, typer.Option("--user", metavar="NAME", help=f"A user, or '{DEFAULT_NAME}'")]
_ClientId = Annotated[
    str | None, typer.Option("--client-id", metavar="NAME", help=f"A client.id, or '{DEFAULT_NAME}'")
]
_Address = Annotated[
    str | None, typer.Option("--ip", metavar="ADDRESS", help=f"A client's address, or '{DEFAULT_NAME}'")
]


@noun.command("list", task="list the quotas", examples=["kraft quotas list", "kraft quotas list --user shop"])
async def list_quotas(
    session: Invocation, user: _User = None, client_id: _ClientId = None, ip: _Address = None
) -> None:
    """List all quotas, or those of a user, a client or an address."""
    found = await quotas.list_quotas(session.target, QuotaHolder(user, client_id, ip))
    rows = (
        (quota.entity.user, quota.entity.client_id, quota.entity.ip, key, _limit(key, value))
        for quota in found
        for key, value in quota.limits.items()
    )
    table = Table(("user", "client id", "ip", "quota", "limit"), rows, Remark("no quotas"))
    session.show({"quotas": found}, lambda: [table], (quota.entity for quota in found))


@noun.command(
    "set",
    task="set the quotas",
    changes=True,
    examples=["kraft quotas set --user shop producer_byte_rate=10MiB consumer_byte_rate=50MiB"],
)
async def set_quotas(
    session: Invocation,
    limits: Annotated[list[str], typer.Argument(metavar="KEY=VALUE", help="The limits on each broker")],
    user: _User = None,
    client_id: _ClientId = None,
    ip: _Address = None,
) -> None:
    """Limit the rates of a user, a client or an address.

    Users and clients have producer_byte_rate, consumer_byte_rate, request_percentage and
    controller_mutation_rate. Addresses have connection_creation_rate.
    """
    wanted = quotas.parse_quotas(QuotaHolder(user, client_id, ip), assignments(limits, "a quota"))
    await quotas.set_quotas(session.target, wanted, validate_only=True)
    previewed = session.previewed(await quotas.limits_of(session.target, wanted.entity))
    if session.proceeds(f"limit {wanted.entity}"):
        await quotas.replace_quotas(session.target, wanted, previewed)
        session.done(f"limited {wanted.entity}")
    verb = "would set" if session.is_preview else "set"
    lines = [
        f"{verb} {key} of {wanted.entity} to {_limit(key, value)}" for key, value in wanted.limits.items()
    ]
    session.show(wanted, lambda: lines, [wanted.entity])


@noun.command(
    "delete",
    task="delete the quotas",
    changes=True,
    examples=[
        "kraft quotas set --client-id backfill consumer_byte_rate=1MiB",
        "kraft quotas delete --client-id backfill",
    ],
)
async def delete(
    session: Invocation,
    keys: Annotated[list[str] | None, typer.Argument(metavar="KEY", help="The quotas (default: all)")] = None,
    user: _User = None,
    client_id: _ClientId = None,
    ip: _Address = None,
) -> None:
    """Remove the quotas of a user, a client or an address.

    Each name may be a pattern, such as 'test-*'.
    """
    given = QuotaHolder(user, client_id, ip)
    holders = session.previewed(await quotas.matching_holders(session.target, given))
    if holders == [given]:
        await _delete(session, given, keys or [])
    else:
        named = {str(holder): holder for holder in holders}
        await for_each(session, list(named), lambda part, name: _delete(part, named[name], keys or []))


async def _delete(session: Invocation, holder: QuotaHolder, keys: list[str]) -> None:
    plan = session.previewed(await quotas.plan_quota_deletion(session.target, holder, keys), key="limits")
    if session.proceeds(f"delete quotas of {plan.entity}", Impact.DESTROYS):
        await quotas.apply_quota_deletion(session.target, plan)
        session.done(f"deleted quotas of {plan.entity}")
    verb, tense = ("would delete", "is") if session.is_preview else ("deleted", "was")
    lines = [
        f"{verb} {key} of {plan.entity}, which {tense} {_limit(key, value)}"
        for key, value in plan.limits.items()
    ]
    session.show(plan, lambda: lines, [plan.entity])


def _limit(key: str, value: float) -> str:
    if key in BYTE_RATES:
        return f"{format_size(value)}/s"
    return f"{value:g} %" if key.endswith("percentage") else f"{value:g}/s"
