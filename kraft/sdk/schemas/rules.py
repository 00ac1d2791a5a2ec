"""Warns of Confluent's data contract rules, which the SDK does not execute.

Rules can validate, encrypt or migrate values. Without them, a producer may store a secret in plain text, and
a consumer may get other values than the schema's owner has intended.
"""

import asyncio
import logging
import math
from collections.abc import Mapping
from typing import Final
from weakref import WeakKeyDictionary

from kraft.schemas.prefix import SchemaKey
from kraft.sdk.schemas.api import RegistryApi, StoredSchema
from kraft.sdk.schemas.errors import RegistryError

_log = logging.getLogger("kraft.sdk.schemas")

LOOKUP_TIMEOUT: Final = 3.0
"""Seconds that a consumer waits for a schema which it needs only for its rules."""
PAUSE_AFTER_FAILURE: Final = 600.0
_PAUSED_UNTIL: Final[WeakKeyDictionary[RegistryApi, float]] = WeakKeyDictionary()
_RULE_LISTS: Final = ("domainRules", "encodingRules", "migrationRules")
_NOT_FOR_WRITING: Final = ("READ", "UPGRADE", "DOWNGRADE", "UPDOWN")
_NOT_FOR_READING: Final = ("WRITE",)


def warn_of_rules(rule_set: object, schema_id: SchemaKey, subject: str | None, *, is_writing: bool) -> None:
    """Log the enabled rules that Confluent's serializer or deserializer would execute."""
    if not isinstance(rule_set, Mapping):
        return
    other_modes = _NOT_FOR_WRITING if is_writing else _NOT_FOR_READING
    names = [
        f"{rule.get('name')} ({rule.get('type')})"
        for rules in map(rule_set.get, _RULE_LISTS)
        if isinstance(rules, list)
        for rule in rules
        if isinstance(rule, Mapping) and not rule.get("disabled") and rule.get("mode") not in other_modes
    ]
    if names:
        _log.warning(
            "schema %s of subject %r has data contract rules, which the SDK does not execute: %s. Values are "
            "%s. Use Confluent's serializers if you depend on these rules",
            schema_id,
            subject,
            ", ".join(names),
            "sent without checks or encryption" if is_writing else "not decrypted, checked or migrated",
        )


async def check_writer(api: RegistryApi, subject: str | None, schema_id: SchemaKey) -> StoredSchema | None:
    """Warn of the rules of a writer's schema, for a format that can decode without the registry.

    Returns the schema, which is empty for an unknown id, or None if the schema is still unchecked. After a
    failure, the registry is left alone for a while, so that its outage hardly delays the consumer.
    """
    now = asyncio.get_running_loop().time
    if now() < _PAUSED_UNTIL.get(api, -math.inf):
        return None
    try:
        async with asyncio.timeout(LOOKUP_TIMEOUT):
            stored = await api.by_id(schema_id, subject)
    except (RegistryError, TimeoutError) as error:
        _log.warning(
            "cannot check whether schema %s of subject %r has data contract rules: %s",
            schema_id,
            subject,
            str(error) or "the registry does not respond",
        )
        _PAUSED_UNTIL[api] = now() + PAUSE_AFTER_FAILURE
        return None
    stored = stored or StoredSchema()
    warn_of_rules(stored.rule_set, schema_id, subject, is_writing=False)
    return stored
