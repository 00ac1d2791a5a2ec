"""The input of a decision. It holds no time: `memory.py` has turned all durations into sets of nodes."""

from collections.abc import Mapping
from uuid import UUID

import msgspec

from metadata.autopilot.settings import AutopilotSettings
from metadata.controller.decision import View
from metadata.disk_use import DiskUse
from metadata.roster import Roster

ReplicaSizes = Mapping[str, Mapping[int, int]]
"""The bytes of one broker's replicas, by topic and partition. A missing replica is small."""

ReplicaKey = tuple[UUID, int, int]
"""A topic, a partition and a broker."""


class NodeStates(msgspec.Struct, frozen=True):
    """The nodes by their state and its duration."""

    settled: frozenset[int] = frozenset()
    """Brokers that have been active for `autopilot.stabilization.ms`."""
    lost: frozenset[int] = frozenset()
    """Brokers that have been down for `autopilot.replace.after.ms`."""
    lost_directories: frozenset[int] = frozenset()
    """Brokers that have had a failed log directory for that long."""
    lost_controllers: frozenset[int] = frozenset()
    """Voters and learners that have been silent for that long."""
    steady_learners: frozenset[int] = frozenset()
    """Learners that have been caught up for `autopilot.stabilization.ms`."""
    is_calm: bool = False
    """Whether no broker has come or gone for `autopilot.replace.after.ms`."""


class Situation(msgspec.Struct, frozen=True):
    """Everything that the autopilot knows at one moment."""

    view: View
    settings: AutopilotSettings
    standing: NodeStates
    sizes: Mapping[int, ReplicaSizes]
    """By broker. A partition stays where it is until its leader has reported."""
    disks: Mapping[int, tuple[DiskUse, ...]] = {}
    roster: Roster | None = None
    departures: Mapping[ReplicaKey, object] = {}
    """Replicas that were lately moved away for balance. They do not return for balance."""
    freeing: Mapping[int, int] = {}
    """By broker: the bytes of replicas that have just left, and whose files may still be there."""
    looks_ahead: bool = False
    """Whether to plan as if the running moves had ended. Such a plan is only shown."""
