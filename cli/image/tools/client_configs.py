"""The part of `kafka-configs` for users, clients and addresses: quotas, and SCRAM credentials."""

import re
from collections.abc import Mapping
from itertools import groupby
from typing import Final

from cli.image.tools.java_text import java_double
from kraft.admin.operations.access import quotas, users
from kraft.admin.operations.access.quotas import DEFAULT_NAME, QUOTA_KEYS, ClientQuotas, QuotaHolder
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.safe_text import key_only
from kraft.admin.operations.target import Target

Entity = Mapping[str, str | None]
"""The name for each entity type. An empty name is the default entity, and None stands for all entities."""

_TYPES: Final = {"users": "user", "clients": "client-id", "ips": "ip"}
"""The protocol's name for each entity type of the tool."""
_MECHANISMS: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512")


async def describe(target: Target, entity: Entity) -> None:
    """Print the quotas of the entities that have exactly these types, and the users' credentials."""
    for quota in await quotas.list_quotas(target, _holder(entity)):
        if quota.entity.names.keys() == {_TYPES[kind] for kind in entity}:
            limits = ", ".join(f"{key}={java_double(limit)}" for key, limit in quota.limits.items())
            print(f"Quota configs for {', '.join(_labels(quota.entity))} are {limits}")
    if list(entity) == ["users"] and entity["users"] != "":
        for user, credentials in groupby(
            await users.list_credentials(target), lambda credential: credential.user
        ):
            if entity["users"] in (None, user):
                listed = ", ".join(
                    f"{credential.mechanism}=iterations={credential.iterations}" for credential in credentials
                )
                print(f"SCRAM credential configs for user-principal '{user}' are {listed}")


async def alter(target: Target, entity: Entity, changes: Mapping[str, str | None]) -> None:
    """Change either quotas or credentials. None removes a key. Raises OperationError."""
    user = entity["users"] if list(entity) == ["users"] else None
    if user and changes.keys() <= set(_MECHANISMS):
        await _alter_credentials(target, user, changes)
    elif unexpected := sorted(map(key_only, changes.keys() - QUOTA_KEYS)):
        advice = "Change either quotas, or the SCRAM credentials of a named user."
        raise invalid(f"Unexpected config names: {','.join(unexpected)}", advice)
    else:
        await _alter_quotas(target, _holder(entity), changes)


async def _alter_credentials(target: Target, user: str, changes: Mapping[str, str | None]) -> None:
    passwords = {}
    for mechanism, text in changes.items():
        if text is not None:
            if not (found := re.fullmatch(r"(?:iterations=(?:-1|([0-9]{1,9})),)?password=(.+)", text)):
                raise invalid(f"Invalid credential property {mechanism}", "Write it like [password=secret].")
            if (iterations := int(found[1] or users.ITERATIONS[0])) not in users.ITERATIONS:
                raise invalid(f"the iterations must be from {users.ITERATIONS[0]} to {users.ITERATIONS[-1]}")
            passwords[users.UserCredential(user, mechanism, iterations)] = found[2]
    if removed := [mechanism for mechanism, text in changes.items() if text is None]:
        for credential in await users.plan_user_deletion(target, user, removed):
            await users.delete_credential(target, credential)
    for credential, password in passwords.items():
        await users.set_credential(target, credential, password)


async def _alter_quotas(target: Target, holder: QuotaHolder, changes: Mapping[str, str | None]) -> None:
    try:
        limits = {key: float(text) for key, text in changes.items() if text is not None}
    except ValueError:
        raise invalid("Cannot parse quota configuration value", "Give a number.") from None
    removed = [key for key in changes if key not in limits]
    deletion = await quotas.plan_quota_deletion(target, holder, removed) if removed else None
    if limits:
        await quotas.set_quotas(target, ClientQuotas(holder, limits))
    if deletion:
        await quotas.apply_quota_deletion(target, deletion)


def _holder(entity: Entity) -> QuotaHolder:
    return QuotaHolder(*(DEFAULT_NAME if entity.get(kind) == "" else entity.get(kind) for kind in _TYPES))


def _labels(holder: QuotaHolder) -> list[str]:
    nouns = {kind.replace("user", "user-principal"): name for kind, name in holder.names.items()}
    return [
        f"the default {noun}" if entity_name == DEFAULT_NAME else f"{noun} '{entity_name}'"
        for noun, entity_name in nouns.items()
    ]
