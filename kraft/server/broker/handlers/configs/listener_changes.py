"""Validates a listener change before forwarding: only the broker knows its file, ports and stores."""

import asyncio
from collections.abc import Mapping

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.configs.broker_loggers import check_broker_id
from kraft.server.broker.network.dynamic_listeners import (
    LISTENER_KEYS,
    added_tls_listeners,
    check_listener_change,
)
from kraft.server.config import SecurityProtocol
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError, asks_for_nothing, tls_key_of
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.keys import ConfigLayers, broker_key
from metadata.controller.commands.all_commands import AlterConfigOp, AlterConfigsResource, ConfigAlteration
from metadata.controller.settings.configs import altered_list, check_distinct_keys, check_length
from metadata.records import ConfigResourceType


def changes_listeners(resource: AlterConfigsResource) -> bool:
    """Whether the resource needs `checked_listeners`."""
    is_broker = resource.type == ConfigResourceType.BROKER
    return is_broker and any(_is_checked(change) for change in resource.ops)


def _is_checked(change: ConfigAlteration) -> bool:
    return change.name in LISTENER_KEYS or tls_key_of(change.name) is not None


async def checked_listeners(
    context: AdminContext, resource: AlterConfigsResource, *, replace: bool
) -> AlterConfigsResource:
    """The resource to forward, with APPEND and SUBTRACT of the checked keys as SET. Raises KafkaError."""
    _check_scope(resource)
    if not resource.name:
        return resource
    check_broker_id(context.node_id, resource.name)
    check_distinct_keys(resource)
    before = context.configuration.layers(context.metadata.image)
    values = {} if replace else dict(before.broker)
    changes = {change.name: change for change in resource.ops}
    for name, op, given in filter(_is_checked, resource.ops):
        if op == AlterConfigOp.DELETE or given is None:
            values.pop(name, None)
            continue
        check_length(name, given)
        values[name] = given
        if op in {AlterConfigOp.APPEND, AlterConfigOp.SUBTRACT}:
            values[name] = altered_list(broker_key(name), before, AlterConfigOp(op), given)
            changes[name] = ConfigAlteration(name, AlterConfigOp.SET, values[name])
    after = before._replace(broker=values)
    try:
        if changes.keys() & LISTENER_KEYS:
            await check_listener_change(before, after, context.configuration.tls)
        if context.configuration.tls is not None:
            await _check_tls(context.configuration.tls, before, after, changes)
    except (ValueError, TlsError) as error:
        message = f"Cannot change the listeners: {str(error).rstrip('.')}."
        raise KafkaError(ErrorCode.INVALID_REQUEST, message) from None
    return AlterConfigsResource(resource.type, resource.name, tuple(changes.values()))


def _check_scope(resource: AlterConfigsResource) -> None:
    """As in Kafka, TLS is changed for one listener of one broker."""
    for name, op, text in filter(_is_checked, resource.ops):
        if name not in LISTENER_KEYS and (op == AlterConfigOp.DELETE or asks_for_nothing(name, text)):
            continue
        if not resource.name:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "Listeners are changed per broker. Name a broker id.")
        if name == tls_key_of(name):
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                f"TLS is changed per listener. Use the setting listener.name.<listener>.{name}.",
            )


async def _check_tls(
    tls: NodeTls, before: ConfigLayers, after: ConfigLayers, changes: Mapping[str, ConfigAlteration]
) -> None:
    """Load the stores of each listener that the change touches. Raises TlsError."""
    from kraft.server.security.tls.changes import check_change, check_storable

    check_storable(
        {name: text for name, text in after.broker.items() if name in changes and tls_key_of(name)}
    )
    added = added_tls_listeners(after)
    for name, protocol in {**tls.of_file, **dict.fromkeys(added, SecurityProtocol.SSL)}.items():
        if name in added and name in tls.of_file:
            raise TlsError(f"{name} is the name of node.listener. Choose another name")
        settings = tls.settings(name, protocol, after.broker)
        current = tls.current(name)
        is_named = any(key.startswith(listener_key_name(name, "ssl.")) for key in changes)
        if is_named or current is None or settings != tls.settings(name, protocol, before.broker):
            tls.check_node_is_secured(settings)
            await asyncio.to_thread(check_change, settings, current)
