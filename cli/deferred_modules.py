"""Lets a library import a module that is loaded only at its first use.

Libraries import modules for features that a node never uses, such as HTML pages, proxies and command lines.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from types import ModuleType
from typing import Any


class _DeferredName:
    """Stands for a name of a module, which a library only calls or takes attributes of."""

    def __init__(self, stand_in: ModuleType, name: str) -> None:
        self.__load = partial(_load, stand_in, name)

    def __call__(self, *arguments: object, **keywords: object) -> Any:
        return self.__load()(*arguments, **keywords)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__load(), name)


def _load(stand_in: ModuleType, name: str) -> Any:
    """Get a name from the real module."""
    if name.startswith("__"):  # the import system asks for `__path__`
        raise AttributeError(name)
    _withdraw(stand_in)
    return getattr(importlib.import_module(stand_in.__name__), name)


def _withdraw(stand_in: ModuleType) -> None:
    if sys.modules.get(stand_in.__name__) is stand_in:
        del sys.modules[stand_in.__name__]


@contextmanager
def deferred(modules: Mapping[str, Sequence[str]]) -> Iterator[dict[str, ModuleType]]:
    """Give imports within this context a stand-in for each module that is not loaded yet.

    Each module is listed with the names that may be imported from it without loading it. Any other name
    loads the module at once. Yields the stand-ins. Imports after the context get the real modules.
    """
    stand_ins = {}
    for module, names in modules.items():
        if module not in sys.modules and (spec := importlib.util.find_spec(module)) is not None:
            stand_in = stand_ins[module] = importlib.util.module_from_spec(spec)
            vars(stand_in).update({name: _DeferredName(stand_in, name) for name in names})
            vars(stand_in)["__getattr__"] = partial(_load, stand_in)
    sys.modules.update(stand_ins)
    try:
        yield stand_ins
    finally:
        for stand_in in stand_ins.values():
            _withdraw(stand_in)


def import_checksums() -> None:
    """Import crc32c without its command line, and without the search for its own version number."""
    with deferred({"argparse": (), "importlib.metadata": (), "mmap": ()}) as stand_ins:
        if "importlib.metadata" in stand_ins:
            vars(stand_ins["importlib.metadata"])["version"] = lambda _: "unknown"
        importlib.import_module("crc32c")
