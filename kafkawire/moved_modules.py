"""Keeps renamed modules importable under their released names."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from importlib.abc import Loader, MetaPathFinder
else:  # importing `importlib.abc` takes 15 ms, and the import system needs no base classes
    Loader = MetaPathFinder = object


def keep_importable(moved: Mapping[str, str]) -> None:
    """Keep each module in `moved` importable under its old name.
    Both names give the same module object."""
    sys.meta_path.append(_MovedModules(moved))


class _MovedModules(MetaPathFinder):
    def __init__(self, moved: Mapping[str, str]) -> None:
        self._moved = moved

    def find_spec(
        self,
        fullname: str,
        _path: Sequence[str] | None,
        _target: ModuleType | None = None,
    ) -> ModuleSpec | None:
        new_name = self._moved.get(fullname)
        return None if new_name is None else ModuleSpec(fullname, _Redirect(new_name))


class _Redirect(Loader):
    def __init__(self, new_name: str) -> None:
        self._new_name = new_name
        self._own_spec: ModuleSpec | None = None

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        module = import_module(self._new_name)
        self._own_spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._own_spec  # the import system has set the old name's spec
