"""A node's configuration, parsed once from file, environment and flags.

`sources` collects the settings as text, and `build` turns them into the `NodeConfig` of `model`.
A `ConfigError` lists all mistakes, each with its key and origin.
"""

from kraft.server.config.build import build_config
from kraft.server.config.model import ClusterConfig, NetworkConfig, NodeConfig, ProcessConfig
from kraft.server.config.setting import ConfigError, Setting
from kraft.server.config.values import Address, ListenerAddress, Role, Secret, SecurityProtocol, VoterAddress

__all__ = [
    "Address",
    "ClusterConfig",
    "ConfigError",
    "ListenerAddress",
    "NetworkConfig",
    "NodeConfig",
    "ProcessConfig",
    "Role",
    "Secret",
    "SecurityProtocol",
    "Setting",
    "VoterAddress",
    "build_config",
]
