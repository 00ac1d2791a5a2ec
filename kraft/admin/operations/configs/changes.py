"""Sets and removes dynamic configs, and waits until the brokers show the change."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.describe_configs import DescribeConfigsResponse
from kafkawire.protocol.configs.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from kraft.admin.operations.configs.blocked_writes import minimum_effects, refusal_of_blocked
from kraft.admin.operations.configs.reading import (
    ConfigScope,
    DescribedConfig,
    NewValues,
    describe_configs,
    describe_request,
    resource_configs,
)
from kraft.admin.operations.configs.retention import CLEANUP_DEFAULTS, record_losses, tiny_limits, tiny_values
from kraft.admin.operations.errors import (
    FailureKind,
    OperationError,
    invalid,
    refusal,
    stale_plan,
    suggestion,
)
from kraft.admin.operations.requests import (
    MAX_STRING_BYTES,
    ask_broker,
    ask_brokers,
    ask_controller,
    repeat_until,
)
from kraft.admin.operations.safe_text import key_only
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.batches import batches
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.mirrored import undone_configs
from kraft.admin.operations.units import parse_config_value

RATE_KEYS: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
HIDDEN: Final = "(hidden)"
DESCRIBED_WHILE_SET: Final = frozenset(
    {
        *RATE_KEYS,
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "internal.segment.bytes",
        "consumer.assignor.offload.enable",
        "share.assignor.offload.enable",
    }
)
"""Valid keys that the brokers describe only while they are set, as in Apache Kafka. None is a secret."""
_OF_A_LISTENER: Final = "listener.name."
"""The prefix of further valid keys that the brokers do not describe."""
_FORCE_ADVICE: Final = "To change it anyway, use `kraft configs` with --force."
_MAX_MISTAKES: Final = 10
_SET = 0
_DELETE = 1


class ConfigChange(msgspec.Struct, frozen=True):
    """A key's effective value and its new value. With `after` None, the resource inherits the value.

    `was_inherited` says that the resource had no value of its own. `inherits` is the value that applies
    after a removal, if the brokers name it.
    """

    name: str
    key: str
    before: str | None
    after: str | None
    sensitive: bool = False
    was_inherited: bool = False
    inherits: str | None = None


class ConfigPlan(msgspec.Struct, frozen=True):
    """Changes that the cluster has validated. `warnings` are about a loss of records or of writes.

    `notes` are about values that act otherwise than they read.
    """

    scope: ConfigScope
    changes: tuple[ConfigChange, ...]
    warnings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def redacted(self) -> ConfigPlan:
        """The plan without its passwords, for display."""
        changes = (
            msgspec.structs.replace(change, after=HIDDEN) if change.sensitive and change.after else change
            for change in self.changes
        )
        return msgspec.structs.replace(self, changes=tuple(changes))


async def plan_config_change(
    target: Target,
    scope: ConfigScope,
    names: Sequence[str],
    values: Mapping[str, str | None],
    *,
    force: bool = False,
) -> ConfigPlan:
    """Preview the same `values` on each resource. Only with `force` may a key be unknown to the brokers.

    Brokers store unknown keys for the sake of plugins, and would therefore accept a misspelt key.
    `force` also allows a change to the cleanup of an internal topic, a change that stops writes, a change
    that a mirror undoes, and a loss of records through a retention that seems to lack its unit.
    """
    for key in values:
        if key_only(key) != key:
            raise invalid(
                f"{key_only(key)!r} is not a valid setting name", "Give the setting's name without a value."
            )
    if scope is ConfigScope.TOPIC and not force:
        await _refuse_internal_cleanup(target, names, values)
    resources = (await describe_configs(target, scope, names)).resources
    brokers = (
        (await describe_configs(target, ConfigScope.BROKER)).resources if scope is ConfigScope.CLUSTER else ()
    )
    known = {config.key: config for resource in (*brokers, *resources) for config in resource.configs}
    names = [resource.name for resource in resources]
    doubts = tiny_values(values)
    lacking_units = tiny_limits(values)
    values = await _validated(target, scope, names, values, values if force else known)
    new_values = dict.fromkeys(names, values)
    losses = await record_losses(target, scope, new_values)
    minimums = await minimum_effects(target, scope, new_values)
    undone = await undone_configs(target, new_values) if scope is ConfigScope.TOPIC else []
    if not force:
        if lacking_units and losses:
            raise invalid(f"records would be deleted, since {lacking_units[0]}")
        if minimums.blocked:
            raise refusal_of_blocked(minimums.blocked.values(), _FORCE_ADVICE)
        if undone:
            raise OperationError(FailureKind.CONFLICT, undone[0], _FORCE_ADVICE)
    secret = {key: known[key].sensitive if key in known else key not in DESCRIBED_WHILE_SET for key in values}
    changes = (
        ConfigChange(
            name=resource.name,
            key=key,
            before=resource.values().get(key) or None,
            after=value,
            sensitive=secret[key],
            was_inherited=key not in resource.values(scope),
            inherits=resource.inherited(key, scope) if value is None else None,
        )
        for resource in resources
        for key, value in values.items()
    )
    warnings = (*doubts, *losses.values(), *minimums.blocked.values())
    return ConfigPlan(scope, tuple(changes), warnings, notes=(*minimums.capped.values(), *undone))


async def _validated(
    target: Target,
    scope: ConfigScope,
    names: Sequence[str],
    values: Mapping[str, str | None],
    known: Collection[str],
) -> dict[str, str | None]:
    """The values without their units. Raises one OperationError for all wrong keys and values."""
    advice = "" if scope is ConfigScope.TOPIC else " Pass --force for a plugin's setting."
    parsed: dict[str, str | None] = {}
    mistakes: list[OperationError] = []
    for key, value in values.items():
        try:
            require_keys(scope, [key], known, advice)
            parsed[key] = value and parse_config_value(key, value)
        except OperationError as error:
            mistakes.append(error)
            if len(mistakes) == _MAX_MISTAKES:
                break
    try:
        if parsed:
            await alter_configs(target, scope, dict.fromkeys(names, parsed), validate_only=True)
    except OperationError as error:
        mistakes.append(error)
    if mistakes:
        first, *others = mistakes
        first.next_step += "".join(f" Also: {mistake}" for mistake in others)
        raise first
    return parsed


async def _refuse_internal_cleanup(target: Target, names: Sequence[str], keys: Collection[str]) -> None:
    if risky := CLEANUP_DEFAULTS.keys() & keys:
        for topic in await fetch_topics(target, names):
            if topic.internal:
                raise invalid(
                    f"a change of {min(risky)} in {topic.name} may delete offsets or transactions",
                    _FORCE_ADVICE,
                )


async def apply_config_change(target: Target, plan: ConfigPlan) -> None:
    """Make the planned changes, unless a value that they overwrite has changed since the preview."""
    await _require_planned_values(target, plan)
    values: dict[str, dict[str, str | None]] = {}
    for change in plan.changes:
        values.setdefault(change.name, {})[change.key] = change.after
    await alter_configs(target, plan.scope, values)


async def _require_planned_values(target: Target, plan: ConfigPlan) -> None:
    """A key that has its new value already is no conflict. A change of a hidden value cannot be seen."""
    if not plan.changes:
        return
    names = list(dict.fromkeys(change.name for change in plan.changes))
    keys = sorted({change.key for change in plan.changes})
    described = await describe_configs(target, plan.scope, names, keys)
    own_configs = {
        (resource.name, config.key): config
        for resource in described.resources
        for config in resource.configs
        if config.source == plan.scope
    }
    for change in plan.changes:
        present = own_configs.get((change.name, change.key))
        planned = None if change.was_inherited else change.before or ""
        if not _has_value(present, planned) and not _has_value(present, change.after):
            raise stale_plan(f"{change.key} of {plan.scope.label(change.name)}")


def require_keys(scope: ConfigScope, keys: Collection[str], known: Collection[str], advice: str = "") -> None:
    """Raise OperationError with the nearest key, if a key is not `known`."""
    if scope is ConfigScope.CLIENT_METRICS:
        return  # Kafka 3 describes only the keys that are set, and refuses unknown keys itself
    for key in keys:
        if key not in known and key not in DESCRIBED_WHILE_SET and not key.startswith(_OF_A_LISTENER):
            near = suggestion(key, known) or "`kraft configs get --all` lists the settings."
            raise invalid(f"{key_only(key)!r} is not a {scope} setting", near + advice)


async def alter_configs(
    target: Target, scope: ConfigScope, values: NewValues, *, validate_only: bool = False
) -> None:
    """Change each resource atomically. After a partial failure, the error names the changed resources."""
    if not values:
        return
    for key, value in (item for configs in values.values() for item in configs.items()):
        if value and len(value.encode(errors="replace")) > MAX_STRING_BYTES:  # unquoted: it may be a password
            raise invalid(f"the value of {key} is too long", f"Use at most {MAX_STRING_BYTES:,} bytes.")
    failures = await send_configs(target, scope, values, validate_only=validate_only)
    for error in failures.values():
        changed = [scope.label(name) for name in values if name not in failures]
        if changed and not validate_only:
            error.next_step += f" Changed nevertheless: {', '.join(changed)}."
        raise error
    if not validate_only:
        await _wait_until_shown(target, scope, values)


async def send_configs(
    target: Target, scope: ConfigScope, values: NewValues, *, validate_only: bool
) -> dict[str, OperationError]:
    """Send the changes without waiting for their effect. Returns the failures by resource."""
    if scope is ConfigScope.BROKER:
        sending = (_send(target, scope, {name: values[name]}, validate_only) for name in values)
        outcomes = await asyncio.gather(*sending)
    else:
        outcomes = [
            await _send(target, scope, {name: values[name] for name in names}, validate_only)
            for names in batches(values, lambda name: len(values[name]))
        ]
    return {name: error for errors in outcomes for name, error in errors.items()}


async def _send(
    target: Target, scope: ConfigScope, values: NewValues, validate_only: bool
) -> dict[str, OperationError]:
    """The failures by resource. A broker validates its own keys, so the request goes to that broker."""
    make = IncrementalAlterConfigsRequest.AlterConfigsResource
    request = IncrementalAlterConfigsRequest([], validate_only)
    for name, configs in values.items():
        entries = [
            make.AlterableConfig(key, _DELETE if new is None else _SET, new) for key, new in configs.items()
        ]
        request.resources.append(make(scope.resource_type, name, entries))
    api = ApiKey.INCREMENTAL_ALTER_CONFIGS
    try:
        if scope is ConfigScope.BROKER:
            response = await ask_broker(
                target, int(next(iter(values))), api, request, IncrementalAlterConfigsResponse, codes=_codes
            )
        else:
            response = await ask_controller(
                target, api, request, IncrementalAlterConfigsResponse, codes=_codes
            )
    except OperationError as error:
        return dict.fromkeys(values, error)
    failed = (result for result in response.responses if result.error_code)
    return {
        result.resource_name: refusal(
            result.error_code,
            result.error_message,
            _advice(result.error_code, result.error_message),
            needs="ALTER_CONFIGS",
        )
        for result in failed
    }


def _advice(code: int, message: str | None) -> str:
    if code != ErrorCode.INVALID_REQUEST:
        return ""
    if (message or "").startswith("Invalid value"):
        return "Correct the value."
    return (
        "Correct the value. "
        "To change a read-only setting, edit the broker's configuration file and restart the broker."
    )


def _codes(response: IncrementalAlterConfigsResponse) -> list[int]:
    return [result.error_code for result in response.responses]


async def _wait_until_shown(target: Target, scope: ConfigScope, values: NewValues) -> None:
    keys = sorted({key for configs in values.values() for key in configs})
    if scope is ConfigScope.BROKER:
        requests = {int(name): describe_request(scope, [name], keys) for name in values}
    else:
        requests = dict.fromkeys(target.cluster.brokers, describe_request(scope, list(values), keys))

    async def is_shown() -> bool:
        asked = await ask_brokers(target, ApiKey.DESCRIBE_CONFIGS, requests, DescribeConfigsResponse)
        for result in (
            result for got in asked.responses.values() for result in got.results if not result.error_code
        ):
            own = {config.key: config for config in resource_configs(result, scope).configs}
            if not all(_has_value(own.get(key), new) for key, new in values[result.resource_name].items()):
                return False
        return True

    await repeat_until(is_shown, bool, target.timeout)


def _has_value(config: DescribedConfig | None, value: str | None) -> bool:
    if config is None or value is None:
        return config is None and value is None
    return config.value is None or is_same_value(config.value, value)


def is_same_value(first: str, second: str) -> bool:
    """Whether two spellings give a key the same value."""
    return first == second or _normalized(first) == _normalized(second)


def _normalized(value: str) -> object:
    """Normalize a value. Brokers describe the parsed value: `0.50` as `0.5`, and `a, b` as `a,b`."""
    try:
        return float(value)
    except ValueError:
        return set(value.lower().replace(" ", "").split(","))
