"""Lists and changes client quotas (KIP-546)."""

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import astuple

from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from kafkawire.protocol.configs.describe_client_quotas import (
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
)
from kraft.admin.operations.access.misread_names import misread_user
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid, stale_plan, suggestion
from kraft.admin.operations.name_patterns import is_pattern, matches
from kraft.admin.operations.requests import ask_any, ask_controller, wait_until_visible
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import parse_size

DEFAULT_NAME: Final = "<default>"
"""Stands for each user, client or address that has no quota of its own."""
BYTE_RATES: Final = ("producer_byte_rate", "consumer_byte_rate")

_CLIENT_KEYS: Final = (*BYTE_RATES, "request_percentage", "controller_mutation_rate")
_IP_KEYS: Final = ("connection_creation_rate",)
QUOTA_KEYS: Final = (*_CLIENT_KEYS, *_IP_KEYS)
_ENTITY_TYPES: Final = ("user", "client-id", "ip")


class QuotaHolder(msgspec.Struct, frozen=True):
    """The entity that a quota limits: a user, a client id, both together, or an address."""

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None

    @property
    def names(self) -> dict[str, str]:
        """The given names, by Kafka's entity type."""
        pairs = zip(_ENTITY_TYPES, astuple(self), strict=True)
        return {entity_type: name for entity_type, name in pairs if name is not None}

    def __str__(self) -> str:
        return ",".join(map("=".join, self.names.items()))


class ClientQuotas(msgspec.Struct, frozen=True):
    """The limits of an entity on each broker, by Kafka's keys."""

    entity: QuotaHolder
    limits: dict[str, float]


def parse_quotas(entity: QuotaHolder, texts: Mapping[str, str]) -> ClientQuotas:
    """Read limits. A byte rate may have a unit, as in `10MiB` or `10MiB/s`."""
    _check_entity(entity)
    _check_names(entity)
    known = _CLIENT_KEYS if entity.ip is None else _IP_KEYS
    limits = {}
    for key, text in texts.items():
        if key not in known:
            advice = suggestion(key, known) or f"Choose from {', '.join(known)}."
            raise invalid(f"{key!r} is not a quota of {entity}", advice)
        try:
            limits[key] = _parse_limit(key, text)
        except ValueError:
            limits[key] = math.nan
        if not 0 < limits[key] < math.inf:
            raise invalid(f"{key} is {text!r}, not a positive number", "To remove a limit, delete the quota.")
    return ClientQuotas(entity, limits)


def _parse_limit(key: str, text: str) -> float:
    """Accepts the units with which limits are shown."""
    if key == "request_percentage":
        return float(text.removesuffix("%"))
    amount = text.removesuffix("/s")
    return float(parse_size(amount) if key in BYTE_RATES else amount)


async def list_quotas(target: Target, matching: QuotaHolder | None = None) -> tuple[ClientQuotas, ...]:
    """The quotas of all entities, or of the entities that have the names of `matching`."""
    response = await ask_any(
        target, ApiKey.DESCRIBE_CLIENT_QUOTAS, DescribeClientQuotasRequest(), DescribeClientQuotasResponse
    )
    check(response.error_code, response.error_message, needs="DESCRIBE_CONFIGS")
    limits = _limits_by_entity(response)
    wanted = (matching or QuotaHolder()).names.items()
    return tuple(
        ClientQuotas(entity, limits[entity])
        for entity in sorted(limits, key=str)
        if wanted <= entity.names.items()
    )


async def set_quotas(target: Target, quotas: ClientQuotas, *, validate_only: bool = False) -> None:
    """Set limits. The entity keeps its other limits."""
    await _alter(target, quotas.entity, quotas.limits, validate_only=validate_only)


async def limits_of(target: Target, entity: QuotaHolder) -> dict[str, float]:
    """The limits that the entity has itself."""
    return next((quotas.limits for quotas in await list_quotas(target) if quotas.entity == entity), {})


async def replace_quotas(target: Target, wanted: ClientQuotas, previewed: Mapping[str, float]) -> None:
    """Set limits, unless one that they overwrite differs from the entity's `previewed` limits."""
    await _change_unless_stale(target, wanted.entity, wanted.limits, previewed)


async def matching_holders(target: Target, given: QuotaHolder) -> list[QuotaHolder]:
    """The entities with quotas for which the patterns of `given` stand. No pattern matches DEFAULT_NAME."""
    if not any(map(is_pattern, given.names.values())):
        return [given]
    holders = [quotas.entity for quotas in await list_quotas(target)]
    if given in holders:
        return [given]
    found = [
        holder
        for holder in holders
        if holder.names.keys() == given.names.keys()
        and all(
            name == given.names[kind] or (name != DEFAULT_NAME and matches(name, given.names[kind]))
            for kind, name in holder.names.items()
        )
    ]
    if not found:
        raise OperationError(FailureKind.NOT_FOUND, f"no quota matches {given}", "See `kraft quotas list`.")
    return found


async def plan_quota_deletion(target: Target, entity: QuotaHolder, keys: Sequence[str] = ()) -> ClientQuotas:
    """The limits to delete: those of `keys`, or else all limits of the entity."""
    _check_entity(entity)
    limits = await limits_of(target, entity)
    missing = [key for key in keys if key not in limits]
    if missing or not limits:
        reason = f"{entity} has no {missing[0] if missing else 'quotas'}"
        raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft quotas list`.")
    return ClientQuotas(entity, {key: limits[key] for key in keys or limits})


async def apply_quota_deletion(target: Target, plan: ClientQuotas) -> None:
    """Delete the limits, unless one has changed since the preview."""
    await _change_unless_stale(target, plan.entity, dict.fromkeys(plan.limits), plan.limits)


async def _change_unless_stale(
    target: Target, entity: QuotaHolder, changes: Mapping[str, float | None], previewed: Mapping[str, float]
) -> None:
    present = await limits_of(target, entity)
    for key, wanted in changes.items():
        if present.get(key) not in (previewed.get(key), wanted):
            raise stale_plan(f"{key} of {entity}")
    await _alter(target, entity, changes)


def _check_entity(entity: QuotaHolder) -> None:
    if not entity.names or (entity.ip is not None and len(entity.names) > 1):
        raise invalid(
            "a quota applies either to a client or to an address",
            "Pass --user, --client-id or both, or else --ip.",
        )


def _check_names(entity: QuotaHolder) -> None:
    """Refuse names in the syntax of ACLs. Brokers would store such a quota, which limits nobody."""
    if entity.user and entity.user.startswith("User:"):
        raise invalid(
            "a quota names a user without a type", f"Pass --user {entity.user.removeprefix('User:')}."
        )
    if misreading := misread_user(entity.user or "", "Give each user a quota of its own."):
        raise invalid(*misreading)
    if "," in (entity.client_id or ""):
        raise invalid(
            f"Kafka treats {entity.client_id!r} as a single name", "Give each client id its own quota."
        )
    if any("*" in name and "=" not in name for name in entity.names.values()):  # as `CN=*.example.org` has
        raise invalid("quotas do not support wildcards", f"Give a whole name, or '{DEFAULT_NAME}'.")


async def _alter(
    target: Target, entity: QuotaHolder, changes: Mapping[str, float | None], *, validate_only: bool = False
) -> None:
    entry = AlterClientQuotasRequest.EntryData
    parts = [
        entry.EntityData(kind, None if name == DEFAULT_NAME else name) for kind, name in entity.names.items()
    ]
    operations = [entry.OpData(key, value or 0.0, remove=value is None) for key, value in changes.items()]
    response = await ask_controller(
        target,
        ApiKey.ALTER_CLIENT_QUOTAS,
        AlterClientQuotasRequest([entry(parts, operations)], validate_only),
        AlterClientQuotasResponse,
        codes=lambda got: (result.error_code for result in got.entries),
    )
    for result in response.entries:
        check(result.error_code, result.error_message, needs="ALTER_CONFIGS")
    if validate_only:
        return

    def shows(described: DescribeClientQuotasResponse) -> bool:
        limits = _limits_by_entity(described).get(entity, {})
        return bool(described.error_code) or all(limits.get(key) == changes[key] for key in changes)

    await wait_until_visible(
        target,
        ApiKey.DESCRIBE_CLIENT_QUOTAS,
        DescribeClientQuotasRequest(),
        DescribeClientQuotasResponse,
        shows,
    )


def _limits_by_entity(response: DescribeClientQuotasResponse) -> dict[QuotaHolder, dict[str, float]]:
    limits = {}
    for entry in response.entries or ():
        names = {
            part.entity_type: DEFAULT_NAME if part.entity_name is None else part.entity_name
            for part in entry.entity
        }
        entity = QuotaHolder(*map(names.get, _ENTITY_TYPES))
        limits[entity] = dict(sorted((limit.key, limit.value) for limit in entry.values))
    return limits
