"""DescribeConfigs (key 32): the configs of any resource, and where each value comes from. Versions 1-4."""

from collections.abc import Mapping
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.configs.describe_configs import (
    AWAITS_REPLICAS,
    DescribeConfigsRequest,
    DescribeConfigsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.configs.broker_loggers import check_broker_id, describe_loggers
from kraft.server.broker.handlers.topic_names import why_missing
from kraft.server.broker.network.dispatch import Request
from metadata.autopilot.settings import awaits_replicas
from metadata.configs.keys import (
    ConfigSource,
    ConfigType,
    ResolvedConfig,
    resolve_broker,
    resolve_client_metrics,
    resolve_cluster_defaults,
    resolve_group,
    resolve_topic,
)
from metadata.durability import DEFAULT_FACTOR, has_safe_factor, possible_factor
from metadata.image import ConfigResource
from metadata.records import ConfigResourceType

_Resource = DescribeConfigsRequest.DescribeConfigsResource
_Result = DescribeConfigsResponse.DescribeConfigsResult
_Config = _Result.DescribeConfigsResourceResult

MAX_RESPONSE_BYTES: Final = 64 * 1024 * 1024
"""Size of the described configs after which further resources get an error; about 40,000 plain topics."""
_ENTRY_BYTES: Final = 10
"""Encoded size of a config or a synonym without its texts."""
_TOO_LARGE: Final = "The response is too large. Describe fewer resources in one request."
_AWAITS_REPLICAS: Final = _Config(
    name=AWAITS_REPLICAS,
    value="true",
    read_only=True,
    config_source=ConfigSource.DEFAULT_CONFIG,
    is_default=True,
    config_type=ConfigType.BOOLEAN,
)


class DescribeConfigsHandler:
    """Handles DescribeConfigs requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: DescribeConfigsRequest) -> DescribeConfigsResponse:
        # The response of a coroutine is encoded in steps. Topics share their structs, so a response that is
        # built at once may still be long.
        return await self._context.turns.finish(self._describe(message), request.connection)

    def _describe(self, message: DescribeConfigsRequest) -> Steps[DescribeConfigsResponse]:
        room = MAX_RESPONSE_BYTES
        plain: dict[int | None, dict[str, _Config]] = {}
        results = {}
        for resource in message.resources:
            # A resource of five bytes has a description of many kilobytes, so repetitions are dropped.
            key = (resource.resource_type, resource.resource_name, *(resource.configuration_keys or ()))
            if key not in results:
                result = self._result(resource, message, plain, room)
                results[key] = result
                room -= sum(map(_size, result.configs))
            yield
        return DescribeConfigsResponse(results=list(results.values()))

    def _result(
        self,
        resource: _Resource,
        message: DescribeConfigsRequest,
        plain: dict[int | None, dict[str, _Config]],
        room: int,
    ) -> _Result:
        """Describe a resource if `room` is left.

        `plain` caches the configs of topics without overrides, by their `default_min_isr`.
        """
        image = self._context.metadata.image
        code = ErrorCode.NONE
        text = None
        configs: list[_Config] = []
        kind = resource.resource_type
        asked = resource.resource_name
        if room <= 0:
            return _Result(ErrorCode.POLICY_VIOLATION, _TOO_LARGE, kind, asked)
        topic = image.topics.get(asked) if kind == ConfigResourceType.TOPIC else None
        try:
            if topic is not None and not image.configs.topic(asked):
                if topic.default_min_isr not in plain:
                    plain[topic.default_min_isr] = self._configs(self._resolve(kind, asked), message)
                described = plain[topic.default_min_isr]
            else:
                described = self._configs(self._resolve(kind, asked), message)
            wanted = set(resource.configuration_keys or ())  # an empty list means all keys
            configs = [config for name, config in described.items() if not wanted or name in wanted]
            if AWAITS_REPLICAS in wanted and topic is not None and awaits_replicas(image, topic):
                configs.append(_AWAITS_REPLICAS)
        except KafkaError as error:
            code = error.code
            text = error.message or None
        return _Result(
            error_code=code,
            error_message=text,
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
            configs=configs,
        )

    def _configs(
        self, resolved: Mapping[str, ResolvedConfig], message: DescribeConfigsRequest
    ) -> dict[str, _Config]:
        return {name: self._config(config, message) for name, config in resolved.items() if config.is_listed}

    def _resolve(self, kind: int, name: str) -> Mapping[str, ResolvedConfig]:
        context = self._context
        image = context.metadata.image
        if kind == ConfigResourceType.TOPIC:
            if name not in image.topics:
                raise KafkaError(why_missing(name))
            return resolve_topic(context.configuration.layers(image, name))
        if kind == ConfigResourceType.BROKER:
            if name == "":
                return resolve_cluster_defaults(image.configs.cluster_defaults)
            check_broker_id(context.node_id, name)
            layers = context.configuration.layers(image)
            if has_safe_factor(image):  # tools such as Debezium create their topics with this value
                layers = layers._replace(defaults={DEFAULT_FACTOR: str(possible_factor(image))})
            return resolve_broker(layers)
        if kind == ConfigResourceType.BROKER_LOGGER:
            return describe_loggers(context.node_id, name)
        if kind == ConfigResourceType.CLIENT_METRICS:
            if not name:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Subscription name must not be empty")
            return resolve_client_metrics(image.configs.of(ConfigResource(ConfigResourceType(kind), name)))
        if kind == ConfigResourceType.GROUP:
            if not name:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
            return resolve_group(context.configuration.group_layers(image, name))
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unsupported resource type {kind}")

    def _config(self, config: ResolvedConfig, message: DescribeConfigsRequest) -> _Config:
        hidden = config.key.sensitive
        synonyms = [
            _Config.DescribeConfigsSynonym(
                name=synonym.name, value=None if hidden else synonym.text, source=synonym.source
            )
            for synonym in (config.synonyms if message.include_synonyms else ())
        ]
        return _Config(
            name=config.name,
            value=None if hidden else config.text,
            read_only=config.key.read_only or config.key.is_implicit,
            config_source=config.source,
            is_default=config.source is ConfigSource.DEFAULT_CONFIG,
            is_sensitive=hidden,
            synonyms=synonyms,
            config_type=config.key.type,
            documentation=config.key.doc if message.include_documentation else None,
        )


def _size(config: _Config) -> int:
    """The approximate encoded size in bytes."""
    size = _ENTRY_BYTES + len(config.name) + len(config.value or "") + len(config.documentation or "")
    for synonym in config.synonyms:
        size += _ENTRY_BYTES + len(synonym.name) + len(synonym.value or "")
    return size
