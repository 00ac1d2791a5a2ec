"""Binds all ports of a node, and checks that the advertised addresses lead to them."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from kraft.process.bind_errors import bind_failure
from kraft.process.events import Events
from kraft.server.binding import bind_host
from kraft.server.broker.cluster.registration import BrokerAddresses
from kraft.server.broker.network.listener import Listeners
from kraft.server.config import Address, NetworkConfig, SecurityProtocol
from kraft.server.transport.client.names import SharedLookupResolver
from metadata.configs.registry_keys import REGISTRY_LISTENER
from metadata.records import Endpoint, PeerEndpoint, SecuredListener

Bind = Callable[[str, int], Awaitable[int]]
"""Binds a host and port, and returns the bound port."""

DNS_LAG: Final = 60.0
"""Seconds for which DNS may have no address, or the former address, for a machine that has just started."""


class ListenError(Exception):
    """A port cannot be bound. The cause is the OSError."""


class NodePorts:
    """The client listeners and the node listener of one node."""

    def __init__(self, network: NetworkConfig) -> None:
        self._network = network
        self._bound: dict[str, Address] = {}

    async def bind(
        self,
        start_server: Bind,
        listeners: Listeners | None,
        start_registry: Bind | None,
        start_http_api: Bind | None,
    ) -> BrokerAddresses:
        """Bind every port; returns the addresses to advertise. Raises ListenError."""
        network = self._network
        endpoints = []
        if listeners is not None:
            for name, advertised in network.advertised_listeners:
                port = await self._bind(name, dict(network.listeners)[name], partial(listeners.bind, name))
                endpoints.append(Endpoint(name, advertised.host, advertised.port or port))
            if network.published_port is not None:
                endpoints += [Endpoint(name, *at) for name, at in network.published_port.addresses.items()]
        if network.registry_listener is not None and start_registry is not None:
            await self._bind(REGISTRY_LISTENER, network.registry_listener, start_registry)
        if network.http_api_listener is not None and start_http_api is not None:
            await self._bind("http.api.listener", network.http_api_listener, start_http_api)
        port = await self._bind("node.listener", network.node_listener, start_server)
        node = network.advertised_node_listener
        secured = tuple(
            SecuredListener(name, network.protocols[name].name)
            for name, _ in network.listeners
            if network.protocols[name] is not SecurityProtocol.PLAINTEXT
        )
        return BrokerAddresses(tuple(endpoints), PeerEndpoint(node.host, node.port or port), secured)

    async def _bind(self, name: str, address: Address, bind: Bind) -> int:
        ports = [
            self._network.node_listener.port,
            *(listener.address.port for listener in self._network.listeners),
        ]
        # `[::]` serves IPv4 too, unless another listener does so on the same port (KIP-797).
        if address.host == "::" and not (address.port and ports.count(address.port) > 1):
            address = address._replace(host="")
        try:
            port = await bind(*address)
        except OSError as error:
            other = next((other for other, at in self._bound.items() if at.port == address.port), None)
            cause = f"{other} and {name} both use port {address.port}" if other else error
            raise ListenError(bind_failure(address, cause)) from error
        self._bound[name] = address._replace(port=port)
        return port

    async def check_advertised(self) -> None:
        """Warn of each advertised listener that clients can reach only if its address is forwarded."""
        await asyncio.gather(*(self._check(*listener) for listener in self._network.advertised_listeners))

    async def _check(self, name: str, given: Address) -> None:
        bound = self._bound[name]
        advertised = given._replace(port=given.port or bound.port)
        if self._network.is_in_container and bound.is_wildcard and await _resolve(advertised.host):
            return  # a container cannot see which ports the engine forwards to it
        problem = await advertised_problem(advertised, bound)
        if problem and may_be_dns_lag(advertised, bound):
            await asyncio.sleep(DNS_LAG)
            problem = await advertised_problem(advertised, bound)
        if problem:
            better = f"{name}://{local_address(bound)}"
            if bound.is_wildcard:
                better += " for local clients, or this machine's address for remote clients"
            Events("node").warning(
                "listener.unreachable",
                listener=name,
                advertised=str(advertised),
                reason=f"{problem}. Unless the address is forwarded here, advertise {better}.",
            )


def may_be_dns_lag(advertised: Address, bound: Address) -> bool:
    """Whether a later answer of DNS could lead `advertised` to the listener: its host is a domain name."""
    _, dot, domain = advertised.host.rpartition(".")
    return advertised.port == bound.port and bound.is_wildcard and bool(dot) and not domain.isdecimal()


def local_address(bound: Address) -> Address:
    """The address at which this machine reaches a listener, without resolving its own name."""
    return bound._replace(host="127.0.0.1") if bound.is_wildcard else bound


async def advertised_problem(advertised: Address, bound: Address) -> str | None:
    """The reason why `advertised` does not lead to the listener at `bound`, or None. Opens no connection."""
    if advertised.port != bound.port:
        return f"the listener is on port {bound.port}, not {advertised.port}"
    if advertised.host == bound.host:
        return None
    targets = await _resolve(advertised.host)
    if not targets:
        return f"{advertised.host} cannot be resolved"
    if not bound.is_wildcard:
        return None if targets & await _resolve(bound.host) else f"the listener is bound to {bound.host} only"
    for target in targets:
        served = not bound.host or (":" in target) == (":" in bound.host)
        if served and await _is_own(target):
            return None
    return f"the listener has no address {', '.join(sorted(targets))}"


async def _resolve(host: str) -> set[str]:
    try:
        return {
            resolved["host"]
            for resolved in await SharedLookupResolver().resolve(host, family=socket.AF_UNSPEC)
        }
    except OSError, ValueError:
        return set()


async def _is_own(address: str) -> bool:
    try:
        for probe in await bind_host(address, 0):
            probe.close()
    except OSError:
        return False
    return True
