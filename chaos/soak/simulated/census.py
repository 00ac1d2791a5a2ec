"""Counts everything that a simulated node keeps in memory and on its disk.

The census knows no part of the node. It follows all references from the process, so it also finds a table
that nobody has thought of. Each count has a name that leads to the code:

    ProducerState objects           the instances of a class
    KnownTopics._arrivals entries   the entries of an attribute's container, and of the tables within it
    data/events-N bytes             the size of the files in a directory. N stands for any number
"""

import gc
import logging
import re
import sys
from collections import Counter, deque
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from types import CodeType, CoroutineType, FunctionType, GeneratorType, MemberDescriptorType, ModuleType
from typing import Any, Final
from weakref import WeakKeyDictionary

from chaos.cluster.machines.loops import ProcessLoop, Simulator
from chaos.cluster.machines.nodes import Machine, NodeProcess, Site
from chaos.cluster.machines.streams import StreamEnd, Streams
from chaos.simulation.disk import PowerLossStorage, SimulatedDisk
from kafkawire.records import BATCH_OVERHEAD
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.files import DELETED
from logstore.disk.memory import MemoryFile, MemoryStorage

Counts = Counter[str]

_NODE_PACKAGES: Final = ("kraft.server", "kafkawire", "metadata", "logstore", "replication", "coordinator")
_CONTAINERS: Final = (dict, list, set, frozenset, deque, tuple)
_VALUES: Final = frozenset({int, float, bool, str, bytes, type(None)})
_SIMULATION: Final = (
    Simulator,
    ProcessLoop,
    Site,
    Machine,
    Streams,
    StreamEnd,
    SimulatedDisk,
    MemoryStorage,
    MemoryFile,
)
_PROGRAM: Final = (type, ModuleType, CodeType, logging.Logger)
_NUMBER_OR_ID: Final = re.compile(r"[0-9a-f]{32}|\d+")


def count_memory(process: NodeProcess, opaque: Collection[str]) -> Counts:
    """The objects of a process. `opaque` names the attributes and classes that are left out."""
    ends = (end for end in process.machine.site.streams.open_ends if end.loop is process.loop)
    roots = [process, *process.loop.pending(), *(end.on_lost for end in ends)]
    return _count((("the event loop", root) for root in roots), opaque)


def count_modules(opaque: Collection[str]) -> Counts:
    """The objects in the variables of the nodes' modules, which all simulated nodes share.

    Weak tables are left out: the simulation keeps the event loops of dead processes, and so their entries.
    """
    modules = [module for name, module in sorted(sys.modules.items()) if name.startswith(_NODE_PACKAGES)]
    variables = (
        (f"{module.__name__}.{name}", value)
        for module in modules
        for name, value in vars(module).items()
        if not name.startswith("__") and not isinstance(value, FunctionType | WeakKeyDictionary)
    )
    return _count(variables, opaque)


def count_files(storage: PowerLossStorage) -> Counts:
    """The files and bytes of each directory, without those of the leader epochs.

    A compacted log keeps each of its leader epochs for good, as a line of a checkpoint and an empty batch.
    A deleted segment counts only as a file, since a census may fall into the delay of its removal.
    """
    counts = Counts()
    for path, content in storage.contents().items():
        parent, _, name = path.rpartition("/")
        directory = _NUMBER_OR_ID.sub("N", parent)
        counts[f"{directory} files"] += 1
        if name == LEADER_EPOCHS:
            entries = content.partition(b"#")[0].count(b" ")  # a space in each entry before the checksum
            counts[f"{directory} bytes"] -= BATCH_OVERHEAD * entries
        elif not name.endswith(DELETED):
            counts[f"{directory} bytes"] += len(content)
    return counts


def _count(roots: Iterable[tuple[str, object]], opaque: Collection[str]) -> Counts:
    counts = Counts()
    waiting = deque(roots)
    # The values keep temporary objects alive, so that no id is used twice.
    seen: dict[int, object] = {id(vars(module)): module for module in sys.modules.values() if module}
    while waiting:
        place, thing = waiting.popleft()
        kind: type = type(thing)
        if kind in _VALUES or id(thing) in seen or _is_outside(kind):
            continue
        seen[id(thing)] = thing
        if place in opaque or kind.__name__ in opaque:
            continue
        if kind is bytearray:
            counts[f"{place} bytes"] += sys.getsizeof(thing)
        elif isinstance(thing, _CONTAINERS) and not hasattr(kind, "_fields"):
            counts[f"{place} entries"] += len(thing)
            waiting.extend((place, entry) for entry in _entries(thing))
        else:
            counts[f"{kind.__name__} objects"] += 1
            waiting.extend(_parts(thing, place))
    return counts


def _entries(container: object) -> Iterator[object]:
    """The objects in a container. A tuple among them is one entry, and gives only its own objects."""
    for entry in gc.get_referents(container):
        if type(entry) is tuple:
            yield from _entries(entry)
        elif type(entry) not in _VALUES:
            yield entry


@cache
def _is_outside(kind: type) -> bool:
    return issubclass(kind, (*_SIMULATION, *_PROGRAM))


def _parts(thing: Any, place: str) -> Iterator[tuple[str, object]]:
    """The objects to which `thing` refers, each with the name of its attribute if it has a name."""
    kind: type = type(thing)
    is_bounded_cache = kind.__name__ == "_lru_cache_wrapper" and thing.cache_info().maxsize is not None
    if is_bounded_cache:
        return
    if kind is FunctionType:
        for name, cell in zip(thing.__code__.co_freevars, thing.__closure__ or (), strict=True):
            yield f"{thing.__qualname__}.{name}", cell
        return
    if kind in (CoroutineType, GeneratorType):
        place = f"the variables of {thing.__qualname__}"
    attributes = getattr(thing, "__dict__", {}) if kind.__dictoffset__ else {}
    for name, value in attributes.items():
        yield f"{kind.__name__}.{name}", value
    for name, slot in _slots(kind):
        try:
            yield f"{kind.__name__}.{name}", slot.__get__(thing)
        except AttributeError:
            continue  # the slot is empty
    for part in gc.get_referents(thing):  # also the parts that have no name
        if part is not attributes:
            yield place, part


@cache
def _slots(kind: type) -> list[tuple[str, MemberDescriptorType]]:
    members = (member for base in kind.__mro__ for member in vars(base).items())
    return [(name, slot) for name, slot in members if isinstance(slot, MemberDescriptorType)]
