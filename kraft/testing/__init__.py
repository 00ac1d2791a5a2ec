"""The test kit: clusters for the tests of an application.

Each name loads its module on first use, because every pytest run imports this package for the plugin.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kraft.testing.redirection_file import own_path as _name_redirection_file

_EXPORTS = {
    "simulated": "kraft.testing.virtual.histories",
    "Simulation": "kraft.testing.virtual.simulation",
    "SimulationError": "kraft.testing.virtual.simulation",
    "FaultKind": "kraft.testing.virtual.simulation",
    "ALL_FAULTS": "kraft.testing.virtual.simulation",
    "Cluster": "kraft.testing.real.cluster",
    "ClusterNode": "kraft.testing.real.nodes",
    "ClusterError": "kraft.testing.real.errors",
    "record": "kraft.testing.records",
    "batch": "kraft.testing.records",
    "task": "kraft.testing.records",
}
"""The module of each public name."""

if TYPE_CHECKING:
    from kraft.testing.real.cluster import Cluster as Cluster
    from kraft.testing.real.errors import ClusterError as ClusterError
    from kraft.testing.real.nodes import ClusterNode as ClusterNode
    from kraft.testing.records import batch as batch
    from kraft.testing.records import record as record
    from kraft.testing.records import task as task
    from kraft.testing.virtual.histories import simulated as simulated
    from kraft.testing.virtual.simulation import ALL_FAULTS as ALL_FAULTS
    from kraft.testing.virtual.simulation import FaultKind as FaultKind
    from kraft.testing.virtual.simulation import Simulation as Simulation
    from kraft.testing.virtual.simulation import SimulationError as SimulationError
else:
    __all__ = list(_EXPORTS)

    def __getattr__(name: str) -> object:
        if name not in _EXPORTS:
            raise AttributeError(f"module 'kraft.testing' has no attribute {name!r}")
        return getattr(import_module(_EXPORTS[name]), name)

    def __dir__() -> list[str]:
        return list(_EXPORTS)


# The name must be set before a test starts a fork server or a pool, whose processes keep their environment.
_name_redirection_file()
