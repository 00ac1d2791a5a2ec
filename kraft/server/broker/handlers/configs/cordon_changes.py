"""Validates a change of `cordoned.log.dirs` before forwarding: only the broker knows its paths."""

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.context import AdminContext, BrokerContext
from kraft.server.broker.handlers.configs.broker_loggers import check_broker_id
from kraft.server.config.cordons import check_cordoned
from metadata.configs.broker_keys import CORDONED_LOG_DIRS
from metadata.configs.keys import broker_key, parse_value
from metadata.controller.commands.all_commands import AlterConfigOp, AlterConfigsResource, ConfigAlteration
from metadata.controller.settings.configs import altered_list, check_distinct_keys, check_length
from metadata.image import ConfigResource
from metadata.records import ConfigResourceType


def changes_cordons(resource: AlterConfigsResource) -> bool:
    """Whether the resource needs `check_cordons`. Any node may forward a removal."""
    is_broker = resource.type == ConfigResourceType.BROKER and bool(resource.name)
    return is_broker and any(map(_may_add, resource.ops))


def _may_add(change: ConfigAlteration) -> bool:
    is_addition = change.op in (AlterConfigOp.SET, AlterConfigOp.APPEND) and bool(change.value)
    return is_addition and change.name == CORDONED_LOG_DIRS


def check_cordons(context: AdminContext, resource: AlterConfigsResource) -> None:
    """Raise KafkaError unless the new entries are log directories of this broker.

    A controller knows no paths, so it accepts only a shorter list.
    """
    check_distinct_keys(resource)
    key = broker_key(CORDONED_LOG_DIRS)
    image = context.metadata.image
    _, op, given = next(filter(_may_add, resource.ops))
    text = given or ""
    check_length(key.name, text)
    if not isinstance(context, BrokerContext):
        stored = image.configs.of(ConfigResource(ConfigResourceType.BROKER, resource.name))
        if not set(_entries(text)) <= set(_entries(stored.get(key.name, ""))):
            message = (
                f"Through a controller, {key.name} can only have entries removed. "
                "Send the change to the broker."
            )
            raise KafkaError(ErrorCode.INVALID_CONFIG, message)
        return
    check_broker_id(context.node_id, resource.name)
    layers = context.configuration.layers(image)
    if op == AlterConfigOp.APPEND:
        text = altered_list(key, layers, AlterConfigOp.APPEND, text)
    try:
        check_cordoned(
            _entries(text), context.log_directories.paths, _entries(layers.broker.get(key.name, ""))
        )
    except ValueError as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Invalid {key.name}: {error}.") from None


def _entries(text: str) -> tuple[str, ...]:
    entries = parse_value(broker_key(CORDONED_LOG_DIRS), text)
    assert isinstance(entries, tuple)
    return entries
