"""Listeners that a broker's dynamic config adds to the listeners of its file (KIP-226).

As in Kafka with KRaft, the broker's registration stays as it is. An added listener is not advertised, and
an advertised listener cannot be removed. An added listener is PLAINTEXT or SSL.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Final, NamedTuple

from kraft.process.bind_errors import bind_failure
from kraft.process.events import Events
from kraft.server.binding import bind_host, start_listening
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.listener import BACKLOG, Listeners
from kraft.server.config.values import (
    Address,
    ListenerAddress,
    SecurityProtocol,
    parse_items,
    parse_listeners,
    parse_protocols,
    protocol_of,
)
from kraft.server.security.open_listeners import warn_if_reachable
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError
from metadata.configs.keys import BROKER_KEYS, ConfigLayers, resolve

_PROTOCOLS: Final = "listener.security.protocol.map"
LISTENER_KEYS: Final = ("listeners", _PROTOCOLS)
MAX_ADDED: Final = 16
_RETRY_INTERVAL: Final = 10.0

_EVENTS = Events("listener")


def _text(name: str, layers: ConfigLayers) -> str:
    return resolve(BROKER_KEYS[name], layers).text or ""


def _client_listeners(layers: ConfigLayers) -> dict[str, Address]:
    of_controller = parse_items(_text("controller.listener.names", layers).upper())
    return {name: at for name, at in parse_listeners(_text("listeners", layers)) if name not in of_controller}


def _protocol(name: str, layers: ConfigLayers) -> SecurityProtocol | None:
    """None if the listener has no valid protocol."""
    try:
        return protocol_of(name, parse_protocols(_text(_PROTOCOLS, layers)))
    except ValueError:
        return None


class _Added(NamedTuple):
    name: str
    address: Address
    protocol: SecurityProtocol | None


def _added(layers: ConfigLayers) -> set[_Added]:
    """The listeners that the file lacks. The file may have changed since the config was checked."""
    of_file = _client_listeners(ConfigLayers(static=layers.static))
    return {
        _Added(name, address, _protocol(name, layers))
        for name, address in _client_listeners(layers).items()
        if name not in of_file
    }


def _served_protocol(listener: _Added) -> SecurityProtocol:
    """Raises ValueError unless an added listener can give all that its protocol names."""
    name, _, protocol = listener
    if protocol is None:
        raise ValueError(f"{name} has no protocol. Set {name}:PLAINTEXT or {name}:SSL in {_PROTOCOLS}")
    if protocol.uses_sasl:
        raise ValueError(
            f"{name} requires {protocol.name}. "
            "Add a listener with SASL to the configuration file, and restart"
        )
    return protocol


def added_tls_listeners(layers: ConfigLayers) -> set[str]:
    """The names of the SSL listeners that the file lacks."""
    return {listener.name for listener in _added(layers) if listener.protocol is SecurityProtocol.SSL}


async def check_listener_change(before: ConfigLayers, after: ConfigLayers, tls: NodeTls | None) -> None:
    """Raise ValueError unless the broker can serve the listeners of `after`. Tries each new port."""
    in_file = ConfigLayers(static=after.static)
    of_file = _client_listeners(in_file)
    wanted = _client_listeners(after)
    named = parse_protocols(_text(_PROTOCOLS, after))
    for name, address in of_file.items():
        if wanted.get(name) != address:
            raise ValueError(
                f"{name}://{address} is advertised. Keep it, or change the configuration file and restart"
            )
        served = (_protocol(name, in_file) or SecurityProtocol.PLAINTEXT).name
        if named.get(name, served) != served:
            raise ValueError(
                f"{name} serves {served}. Keep its protocol, or change the configuration file and restart"
            )
    if len(wanted) - len(of_file) > MAX_ADDED:
        raise ValueError(f"at most {MAX_ADDED} listeners can be added")
    stored = _added(before)  # by an earlier release, perhaps without TLS; their clients keep running
    bound = {(listener.name, listener.address) for listener in stored}
    async with contextlib.AsyncExitStack() as stack:
        for listener in sorted(_added(after), key=lambda listener: listener.name):
            name, address, _ = listener
            if not _served_protocol(listener).uses_tls and tls and tls.is_required and listener not in stored:
                raise ValueError(
                    f"{name} has no TLS, and the cluster is secure. Set {name}:SSL in {_PROTOCOLS}"
                )
            if not name.isascii():
                raise ValueError(f"{name} is not a listener name. Use ASCII characters")
            try:
                if (name, address) not in bound:
                    await stack.enter_async_context(_listening(address))
            except OSError as error:
                raise ValueError(bind_failure(address, error)) from None


@contextlib.asynccontextmanager
async def _listening(address: Address) -> AsyncIterator[list[socket.socket]]:
    sockets = await bind_host("" if address.host == "::" else address.host, address.port)
    try:
        for bound in sockets:
            start_listening(bound, BACKLOG)
        yield sockets
    finally:
        for bound in sockets:
            bound.close()


async def apply_tls_configs(configuration: BrokerConfiguration, metadata: MetadataCache) -> None:
    """Let the TLS listeners follow the broker's dynamic config."""
    if configuration.tls is not None:
        await configuration.tls.configure(configuration.layers(metadata.image).broker)


async def serve_added_listeners(
    listeners: Listeners, configuration: BrokerConfiguration, metadata: MetadataCache
) -> None:
    """Open, close and configure listeners as the dynamic config changes, until cancelled."""
    serving: dict[_Added, asyncio.Task[None]] = {}
    async with asyncio.TaskGroup() as group:
        while True:
            layers = configuration.layers(metadata.image)
            wanted = _added(layers)
            for listener in serving.keys() - wanted:
                serving[listener].cancel()
                await asyncio.wait([serving.pop(listener)])
                _EVENTS.info("listener.removed", listener=listener.name)
            await apply_tls_configs(configuration, metadata)
            for listener in wanted - serving.keys():
                serving[listener] = group.create_task(_serve(listeners, listener, configuration, metadata))
            while configuration.layers(metadata.image).broker == layers.broker:
                await metadata.changed()


async def _serve(
    listeners: Listeners, listener: _Added, configuration: BrokerConfiguration, metadata: MetadataCache
) -> None:
    """Serve one listener until cancelled. Retries while its address or its stores cannot be used."""
    (name, address, _) = listener
    tls = configuration.tls
    while True:
        try:
            async with contextlib.AsyncExitStack() as stack:
                protocol = _served_protocol(listener)
                listeners.protocols[name] = protocol
                if protocol.uses_tls:
                    assert tls is not None, "a node has its TLS settings"
                    await tls.add(tls.settings(name, protocol, configuration.layers(metadata.image).broker))
                    stack.callback(tls.forget, name)
                    await apply_tls_configs(configuration, metadata)  # they may have changed meanwhile
                sockets = await stack.enter_async_context(_listening(address))
                _EVENTS.info("listener.added", listener=name, address=str(address))
                if tls is None or not tls.requires_certificate(name):
                    warn_if_reachable([ListenerAddress(name, address)])
                await listeners.serve(name, sockets)
        except (OSError, ValueError, TlsError) as error:
            _EVENTS.error(
                "listener.failed",
                listener=name,
                reason=bind_failure(address, error) if isinstance(error, OSError) else str(error),
                advice="Fix the cause, or change this broker's dynamic config `listeners`.",
            )
        await asyncio.sleep(_RETRY_INTERVAL)
