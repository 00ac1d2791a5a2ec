"""Frees unreachable cycles of frozen objects, in short steps.

Python can thaw only all frozen objects together, and collecting them blocks a large node for longer than an
election timeout. This module finds the likely garbage while the node goes on, and collects only that:

1. `thawed` puts all objects into the oldest generation, and suspends automatic collections.
2. `mark_reachable` marks the objects that some roots lead to, and moves them to a younger generation. The
   unmarked objects that stay behind are the suspects. Even listing the whole heap would take too long.
3. `free_unmarked` groups the suspects into cycles, and hands a few cycles at a time to Python's collector.

The heap changes between the steps, so a suspect may be alive. That costs only time: Python's collector still
decides what is garbage. Garbage that got a mark is found by the next search.
"""

import ctypes
import gc
import operator
from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from itertools import chain, cycle
from typing import Final

OBJECTS_PER_STEP: Final = 500
_PAGE_BITS: Final = 20
_IN_PAGE: Final = (1 << _PAGE_BITS) - 1
_SLOT_BITS: Final = 4
"""Two objects that the collector tracks are at least 16 bytes apart."""


class Marks:
    """A set of addresses. Unlike a `set`, it is small, and never pauses to grow."""

    def __init__(self) -> None:
        self._pages: dict[int, bytearray] = defaultdict(lambda: bytearray(1 << _PAGE_BITS - _SLOT_BITS))

    def add(self, objects: Iterable[object]) -> list[object]:
        """Mark the objects that the collector tracks, and return those that had no mark."""
        pages = self._pages
        new = []
        for tracked in filter(gc.is_tracked, objects):
            address = id(tracked)
            page = pages[address >> _PAGE_BITS]
            slot = (address & _IN_PAGE) >> _SLOT_BITS
            if not page[slot]:
                page[slot] = 1
                new.append(tracked)
        return new


@contextmanager
def _no_automatic_collections() -> Iterator[None]:
    """Suspend the collector, independently of `gc.disable` and `gc.enable`."""
    thresholds = gc.get_threshold()
    gc.set_threshold(0)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


@contextmanager
def thawed() -> Iterator[None]:
    """Keep all present objects in the oldest generation within the block, and freeze everything after it."""
    with _no_automatic_collections():
        gc.freeze()
        gc.unfreeze()
        try:
            yield
        finally:
            gc.freeze()


def mark_reachable(roots: Iterable[object], marks: Marks) -> Iterator[None]:
    """Mark all objects that `roots` lead to, and move them to the middle generation."""
    pending = list(roots)
    marks.add([pending])
    while pending:
        reached = marks.add(_take_some(pending))
        pending += gc.get_referents(*reached)
        _collect(reached)
        yield


def free_unmarked(objects: list[object], marks: Marks) -> Iterator[None]:
    """Empty `objects`, and free the garbage among those without a mark."""
    suspects: dict[int, object] = {}
    while objects:
        suspects.update((id(tracked), tracked) for tracked in marks.add(_take_some(objects)))
        yield
    components = yield from _components(suspects)
    while components:
        addresses: list[int] = []
        while components and len(addresses) < OBJECTS_PER_STEP:
            addresses += components.pop()
        _collect([suspects.pop(address) for address in addresses])
        yield


def _take_some(objects: list[object]) -> list[object]:
    taken = objects[-OBJECTS_PER_STEP:]
    del objects[-OBJECTS_PER_STEP:]
    return taken


def _components(suspects: dict[int, object]) -> Generator[None, None, list[tuple[int, ...]]]:
    """The addresses in each strongly connected component, by Gabow's path-based algorithm.

    A cycle can be collected only as a whole, and only after the garbage that refers to it. In the result, a
    component comes before all components that refer to it.
    """
    components: list[tuple[int, ...]] = []
    unassigned: list[int] = []
    places: dict[int, int | None] = {}  # the index in `unassigned`, or None once in a component
    starts: list[int] = []  # the indexes at which the unfinished components begin
    path: list[tuple[int, Iterator[int]]] = [(-1, iter(suspects))]
    while path:
        own_place, referents = path[-1]
        address = next(referents, None)
        if address is None:
            path.pop()
            if starts and starts[-1] == own_place:
                components.append(tuple(unassigned[own_place:]))
                places.update(dict.fromkeys(components[-1]))
                del unassigned[starts.pop() :]
        elif address in suspects and address not in places:
            places[address] = len(unassigned)
            starts.append(len(unassigned))
            path.append((len(unassigned), map(id, gc.get_referents(suspects[address]))))
            unassigned.append(address)
        elif (place := places.get(address)) is not None:
            while starts[-1] > place:
                starts.pop()
        yield
    return components


_TAKES_OBJECT: Final = ctypes.PYFUNCTYPE(None, ctypes.py_object)
_UNTRACK: Final = _TAKES_OBJECT(("PyObject_GC_UnTrack", ctypes.pythonapi))
_TRACK: Final = _TAKES_OBJECT(("PyObject_GC_Track", ctypes.pythonapi))


def _collect(objects: list[object]) -> None:
    """Empty the list into the youngest generation, and collect that generation.

    An object becomes young when it is tracked anew, by two functions of Python's stable C API. Tracking an
    object twice is fatal, and a dictionary tracks itself when it gets an item. So no other thread may run
    between the two calls: `map` runs no bytecode, and the suspended collector runs no callbacks.
    """
    with _no_automatic_collections():
        objects[:] = map(ctypes.py_object, objects)
        each_twice = chain.from_iterable(zip(objects, objects, strict=True))
        list(map(operator.call, cycle((_UNTRACK, _TRACK)), each_twice))
        objects.clear()
        gc.collect(0)
