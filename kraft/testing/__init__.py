"""The test kit: clusters for the tests of an application.

Each name loads its module on first use, because every pytest run imports this package for the plugin.
"""

import os
import tempfile
from importlib import import_module
from typing import TYPE_CHECKING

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


def _redirection_file() -> str:
    """The path of this process's file for `kraft.sdk.redirections`. A variable names it to children."""
    paths = list(filter(None, os.environ.get("_KRAFT_REDIRECTIONS", "").split(os.pathsep)))
    ending = f"-{os.getpid()}.json"
    if not paths or not paths[0].endswith(ending):
        name = f"kraft-redirections-{os.urandom(12).hex()}{ending}"
        paths.insert(0, os.path.join(tempfile.gettempdir(), name))
        os.environ["_KRAFT_REDIRECTIONS"] = os.pathsep.join(paths)
    return paths[0]


_redirection_file()  # before a test starts a fork server or a pool, whose processes keep their environment
