"""Derives the configuration of a further process from its node's.

Process 1 is the node itself. Each next process is a broker without a controller. Its id is ID_STEP higher,
its ports are PORT_STEP higher, and its data lie in a folder of each data directory. Node 3 on port 9092
therefore has a second broker 1003 on port 9102, with its data in `process.2`.
"""

import os
from collections.abc import Iterable
from itertools import combinations
from typing import Final

from msgspec.structs import replace

from kraft.server.config import Address, ConfigError, NetworkConfig, NodeConfig, ProcessConfig, Role
from kraft.server.config.cordons import ALL_DIRECTORIES
from kraft.server.config.start import PROCESS_PREFIX
from kraft.server.config.values import ListenerAddress
from metadata.configs.broker_keys import CORDONED_LOG_DIRS

MAX_PROCESSES: Final = 64
ID_STEP: Final = 1000
PORT_STEP: Final = 10
_LAST_ID: Final = (1 << 31) - 1
_LAST_PORT: Final = 65535


def folder_of(directory: str, number: int) -> str:
    """The folder of a further process in one of the node's data directories."""
    return os.path.join(directory, f"{PROCESS_PREFIX}{number}")


def further_configs(node: NodeConfig, controller: Address) -> list[NodeConfig]:
    """The configurations from process 2 on. They reach the node's `controller`, if the node has one.

    Raises ConfigError if an id or a port is not free.
    """
    configs = [_config_of(node, number, controller) for number in range(2, node.process.processes + 1)]
    if problem := _problem(node, configs):
        raise ConfigError(f"--processes {node.process.processes}: {problem}.")
    return configs


def _config_of(node: NodeConfig, number: int, controller: Address) -> NodeConfig:
    cluster = node.cluster
    broker_id = node.node_id + (number - 1) * ID_STEP
    if node.is_controller and len(cluster.voters) <= 1:
        servers = tuple(dict.fromkeys((controller, *cluster.bootstrap_servers)))
        cluster = replace(cluster, voters=(), bootstrap_servers=servers)
    network = _shifted_network(node.network, (number - 1) * PORT_STEP)
    log_dirs = tuple(folder_of(directory, number) for directory in node.log_dirs)
    metadata_dir = folder_of(node.metadata_dir, number)
    shown = {
        "node.id": str(broker_id),
        "broker.id": str(broker_id),
        "process.roles": Role.BROKER.value,
        "listeners": _text(network.listeners),
        "advertised.listeners": _text(network.advertised_listeners),
        "node.listener": str(network.node_listener),
        "advertised.node.listener": str(network.advertised_node_listener),
        "log.dirs": ",".join(log_dirs),
        "metadata.log.dir": metadata_dir,
    }
    if isinstance(cordoned := node.settings[CORDONED_LOG_DIRS], tuple) and cordoned:
        names = (
            directory if directory == ALL_DIRECTORIES else folder_of(directory, number)
            for directory in cordoned
        )
        shown[CORDONED_LOG_DIRS] = ",".join(names)
    return replace(
        node,
        node_id=broker_id,
        roles=frozenset({Role.BROKER}),
        cluster=cluster,
        network=network,
        log_dirs=log_dirs,
        disposable_log_dirs=tuple(folder_of(path, number) for path in node.disposable_log_dirs),
        metadata_dir=metadata_dir,
        settings={**node.settings, "console.enable": False},
        static={**node.static, **shown},
        ignored=(),
        warnings=(),
        process=ProcessConfig(node.process.log_format),
        is_member=False,
        process_of=node.node_id,
    )


def _shifted_network(network: NetworkConfig, step: int) -> NetworkConfig:
    def shifted(address: Address) -> Address:
        return address._replace(port=address.port and address.port + step)

    def all_shifted(listeners: Iterable[ListenerAddress]) -> tuple[ListenerAddress, ...]:
        return tuple(ListenerAddress(name, shifted(address)) for name, address in listeners)

    return replace(
        network,
        listeners=all_shifted(network.listeners),
        advertised_listeners=all_shifted(network.advertised_listeners),
        node_listener=shifted(network.node_listener),
        advertised_node_listener=shifted(network.advertised_node_listener),
        registry_listener=None,  # the first process answers for the node
        http_api_listener=None,
    )


def _text(listeners: Iterable[ListenerAddress]) -> str:
    return ",".join(f"{name}://{address}" for name, address in listeners)


def _problem(node: NodeConfig, further: list[NodeConfig]) -> str | None:
    voters = {voter.node_id for voter in node.cluster.voters}
    for number, config in enumerate(further, 2):
        if config.node_id in voters or config.node_id > _LAST_ID:
            return f"process {number} cannot have the id {config.node_id}. Choose another node.id"
        network = config.network
        advertised = (*dict(network.advertised_listeners).values(), network.advertised_node_listener)
        if (port := max(address.port for address in (*_bound(config), *advertised))) > _LAST_PORT:
            return f"process {number} would need port {port}. Choose lower ports"
    bound = [
        (number, address) for number, config in enumerate((node, *further), 1) for address in _bound(config)
    ]
    for (first, one), (second, other) in combinations(bound, 2):
        if one.overlaps(other):
            return (
                f"the processes {first} and {second} both need port {one.port}. "
                f"Choose ports whose distance is not a multiple of {PORT_STEP}"
            )
    return None


def _bound(config: NodeConfig) -> tuple[Address, ...]:
    network = config.network
    return (
        *dict(network.listeners).values(),
        *filter(None, (network.node_listener, network.registry_listener, network.http_api_listener)),
    )
