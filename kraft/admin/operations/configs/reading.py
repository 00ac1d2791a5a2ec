"""Reads the configuration of the cluster, of brokers, topics, groups and client-metrics subscriptions."""

from collections.abc import Container, Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from kafkawire.protocol.configs.list_config_resources import (
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)
from kraft.admin.operations.errors import (
    UNSUPPORTED,
    FailureKind,
    OperationError,
    check,
    denial,
    invalid,
    refusal,
)
from kraft.admin.operations.requests import ask_any, ask_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics, require_topics
from kraft.admin.operations.visibility import hidden_topics

_Result = DescribeConfigsResponse.DescribeConfigsResult
_Entry = _Result.DescribeConfigsResourceResult
NewValues = Mapping[str, Mapping[str, str | None]]
"""Values by resource and key. None removes a key."""


class ConfigScope(StrEnum):
    """The kind of a resource. The cluster has an empty name, and holds the defaults of all brokers."""

    CLUSTER = "cluster"
    BROKER = "broker"
    TOPIC = "topic"
    GROUP = "group"
    CLIENT_METRICS = "client-metrics"

    @property
    def resource_type(self) -> int:
        """The number in Kafka's protocol."""
        return {"cluster": 4, "broker": 4, "topic": 2, "group": 32, "client-metrics": 16}[self]

    def label(self, name: str) -> str:
        """A resource's name in a message, such as `topic orders`."""
        return f"{self} {name}" if name else "the cluster"


KEEPS_TASKS: Final = "retention.keep.unfinished.tasks"
_FILE: Final = 4
_DEFAULT: Final = 5
_INHERITED: Final = (2, 3, 4, _DEFAULT)
_SOURCES: Final = {
    1: "topic",
    2: "broker",
    3: "cluster",
    4: "file",
    5: "default",
    7: "client-metrics",
    8: "group",
}
RESOURCES_PER_REQUEST: Final = 500
_MILLISECONDS: Final = {"hours": 3_600_000, "minutes": 60_000}


class DescribedConfig(msgspec.Struct, frozen=True, gc=False):
    """A key's effective value. `source` is a ConfigScope, `file` or `default`.

    `default` is None if the broker names no default. `value` is None if it is unset or `sensitive`.
    `inherits` is the value that the key would have without its `source`.
    """

    key: str
    value: str | None
    source: str
    default: str | None
    is_default: bool
    read_only: bool = False
    sensitive: bool = False
    documentation: str | None = None
    inherits: str | None = None


class ResourceConfigs(msgspec.Struct, frozen=True):
    """The configs of one resource, sorted by key."""

    name: str
    configs: tuple[DescribedConfig, ...]

    def values(self, source: str | None = None) -> dict[str, str]:
        """The values by key, of all sources or of one source. A hidden value is empty."""
        return {config.key: config.value or "" for config in self.configs if source in (None, config.source)}

    def inherited(self, key: str, scope: ConfigScope) -> str | None:
        """The value that a key has without a value of this resource, if the broker names that value."""
        for config in self.configs:
            if config.key == key:
                return config.inherits if config.source == scope else config.value
        return None


class ConfigList(msgspec.Struct, frozen=True):
    """Resources of one scope, and the reasons for missing resources."""

    scope: ConfigScope
    resources: tuple[ResourceConfigs, ...]
    gaps: tuple[str, ...] = ()


async def describe_configs(
    target: Target,
    scope: ConfigScope,
    names: Sequence[str] | None = None,
    keys: Sequence[str] = (),
    *,
    documented: bool = False,
) -> ConfigList:
    """Describe `keys`, or all keys. Raises OperationError if one of `names` fails.

    Without `names`, all resources are described, and a failed resource is a gap.
    """
    chosen = await _checked(target, scope, names) if names else await all_names(target, scope)
    results: list[_Result] = []
    failures: list[OperationError] = []
    if scope is ConfigScope.BROKER:
        requests = {int(name): describe_request(scope, [name], keys, documented) for name in chosen}
        asked = await ask_brokers(target, ApiKey.DESCRIBE_CONFIGS, requests, DescribeConfigsResponse)
        results += (result for response in asked.responses.values() for result in response.results)
        failures += asked.failures.values()
    elif chosen:
        results += await _ask_in_parts(target, describe_request(scope, chosen, keys, documented))
    failures += (_failure(scope, result) for result in results if result.error_code)
    resources = tuple(resource_configs(result) for result in results if not result.error_code)
    if failures and (names or not resources):
        raise failures[0]
    hidden = await hidden_topics(target) if scope is ConfigScope.TOPIC and not names else ()
    return ConfigList(scope, resources, hidden + _gaps(failures))


async def topic_values(target: Target, names: Sequence[str], keys: Sequence[str]) -> ConfigList:
    """Describe `keys` of listed topics, without defaults. A failed topic is a gap."""
    request = describe_request(ConfigScope.TOPIC, names, keys)
    request.include_synonyms = False
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    results = await _ask_in_parts(target, request)
    failures = (
        denial(denied, "DESCRIBE_CONFIGS", "the configs of some topics are unknown")
        if result.error_code == denied
        else _failure(ConfigScope.TOPIC, result)
        for result in results
        if result.error_code
    )
    resources = tuple(resource_configs(result) for result in results if not result.error_code)
    return ConfigList(ConfigScope.TOPIC, resources, _gaps(failures))


async def resource_values(
    target: Target, scope: ConfigScope, names: Sequence[str], keys: Sequence[str]
) -> tuple[dict[str, dict[str, str]], dict[str, OperationError]]:
    """The effective values of `keys` for each topic or group, and the failures of the other names."""
    if not names:
        return {}, {}
    request = describe_request(scope, names, keys)
    request.include_synonyms = False
    results = await _ask_in_parts(target, request)
    return (
        {
            result.resource_name: resource_configs(result).values()
            for result in results
            if not result.error_code
        },
        {result.resource_name: _failure(scope, result) for result in results if result.error_code},
    )


async def value_in_file(target: Target, topic: str, key: str) -> str | None:
    """The default for a topic's key in the responding broker's file, even if it is overridden."""
    results = await _ask_in_parts(target, describe_request(ConfigScope.TOPIC, [topic], [key]))
    return next((_synonym(entry, (_FILE,)) for result in results for entry in result.configs), None)


async def inherited_values(target: Target, topics: Sequence[str], key: str) -> dict[str, str | None]:
    """The value that each topic would have without a value of its own, if the broker names that value."""
    results = await _ask_in_parts(target, describe_request(ConfigScope.TOPIC, topics, [key]))
    return {result.resource_name: inherited_value(entry) for result in results for entry in result.configs}


async def _ask_in_parts(target: Target, request: DescribeConfigsRequest) -> list[_Result]:
    """Send a request in parts. A broker limits a request's items, and answers a connection in order."""
    results: list[_Result] = []
    for first in range(0, len(request.resources), RESOURCES_PER_REQUEST):
        part = msgspec.structs.replace(
            request, resources=request.resources[first : first + RESOURCES_PER_REQUEST]
        )
        results += (await ask_any(target, ApiKey.DESCRIBE_CONFIGS, part, DescribeConfigsResponse)).results
    return results


def _gaps(failures: Iterable[OperationError]) -> tuple[str, ...]:
    return tuple(
        dict.fromkeys(failure.reason for failure in failures if failure.kind is not FailureKind.NOT_FOUND)
    )


def describe_request(
    scope: ConfigScope, names: Sequence[str], keys: Sequence[str], documented: bool = False
) -> DescribeConfigsRequest:
    """The request for `keys`, or for all keys."""
    make = DescribeConfigsRequest.DescribeConfigsResource
    resources = [make(scope.resource_type, name, list(keys) or None) for name in names]
    return DescribeConfigsRequest(resources, include_synonyms=True, include_documentation=documented)


def resource_configs(result: _Result, source: ConfigScope | None = None) -> ResourceConfigs:
    """Convert a part of a response: the configs of all sources, or of one source."""
    entries = (
        entry for entry in result.configs if source is None or _SOURCES.get(entry.config_source) == source
    )
    configs = sorted(map(_config, entries), key=lambda config: config.key)
    return ResourceConfigs(result.resource_name, tuple(configs))


def _config(entry: _Entry) -> DescribedConfig:
    is_unset = entry.config_source == _DEFAULT
    default = entry.value if is_unset else _synonym(entry, (_DEFAULT,))
    return DescribedConfig(
        key=entry.name,
        value=entry.value,
        source=_SOURCES.get(entry.config_source, "unknown"),
        default=default,
        is_default=is_unset or (default is not None and entry.value == default),
        read_only=entry.read_only
        and entry.name != KEEPS_TASKS,  # that flag only keeps MirrorMaker from copying the key
        sensitive=entry.is_sensitive,
        documentation=entry.documentation or None,
        inherits=_synonym(entry, [source for source in _INHERITED if source != entry.config_source]),
    )


def inherited_value(entry: _Entry) -> str | None:
    """The value that a topic's key has without a value of the topic, if the synonyms name it."""
    return _synonym(entry, _INHERITED)


def _synonym(entry: _Entry, sources: Container[int]) -> str | None:
    """The first value of these sources, in the key's unit: `retention.ms` has `log.retention.hours`."""
    for synonym in entry.synonyms:
        if synonym.source in sources and synonym.value is not None:
            factor = _MILLISECONDS.get(synonym.name.rpartition(".")[2])
            is_scaled = entry.name.endswith(".ms") and synonym.value.isdecimal()
            return str(int(synonym.value) * factor) if factor and is_scaled else synonym.value
    return None


def _failure(scope: ConfigScope, result: _Result) -> OperationError:
    if result.error_code == ErrorCode.INVALID_REQUEST and "resource type" in (result.error_message or ""):
        reason = f"{UNSUPPORTED} {scope} configs"
        return OperationError(FailureKind.UNSUPPORTED, reason, "Use kraft-node or Apache Kafka 4.")
    return refusal(result.error_code, result.error_message, needs="DESCRIBE_CONFIGS")


async def _checked(target: Target, scope: ConfigScope, names: Sequence[str]) -> list[str]:
    if scope is ConfigScope.CLUSTER:
        return [""]
    if "" in names:
        raise invalid(f"the name of the {scope} is empty", "Pass a name.")
    if scope is ConfigScope.TOPIC:
        await require_topics(target, names)
    if scope is ConfigScope.BROKER and (unknown := set(names).difference(await all_names(target, scope))):
        reason = f"broker {min(unknown)} is down or unknown"
        raise OperationError(FailureKind.NOT_FOUND, reason, "See `kraft brokers list`.")
    return list(dict.fromkeys(names))


async def all_names(target: Target, scope: ConfigScope) -> list[str]:
    """The resources of a scope. Of the groups, only those with configs are listed."""
    match scope:
        case ConfigScope.CLUSTER:
            return [""]
        case ConfigScope.TOPIC:
            return [topic.name for topic in await fetch_topics(target)]
        case ConfigScope.BROKER:
            await fetch_topics(target, ())
            return [str(broker) for broker in sorted(target.cluster.brokers)]
    request = ListConfigResourcesRequest([scope.resource_type])
    since = int(scope is ConfigScope.GROUP)
    listed = await ask_any(
        target, ApiKey.LIST_CONFIG_RESOURCES, request, ListConfigResourcesResponse, since=since
    )
    check(listed.error_code, needs="DESCRIBE_CONFIGS")
    return sorted(resource.resource_name for resource in listed.config_resources)
