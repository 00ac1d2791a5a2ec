"""Loads the record kernels from their source, beside the compiled kernels of the same process."""

import shutil
import sys
import sysconfig
from functools import cache
from importlib import import_module
from pathlib import Path
from types import ModuleType

import pytest

from kafkawire.kernels import IS_COMPILED

needs_compiler = pytest.mark.skipif(
    not (shutil.which("cc") and Path(sysconfig.get_path("include"), "Python.h").exists()),
    reason="needs a C compiler and Python's header files",
)

_uncompiled_kernels: dict[str, ModuleType] = {}


def _take_kernels() -> dict[str, ModuleType]:
    return {name: sys.modules.pop(name) for name in list(sys.modules) if name.startswith("kafkawire.kernels")}


@cache
def uncompiled(name: str) -> ModuleType:
    """A kernel, or a module that imports kernels directly, as it is on a machine without a compiler."""
    usual = import_module(name)
    if not IS_COMPILED:
        return usual
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KAFKAWIRE_UNCOMPILED", "1")
        # An import also rebinds the module in its parent. The patch undoes that at its end.
        patch.setattr("kafkawire.kernels", sys.modules["kafkawire.kernels"])
        patch.setattr(name, usual)
        patch.delitem(sys.modules, name)
        compiled_kernels = _take_kernels()
        sys.modules.update(_uncompiled_kernels)
        try:
            return import_module(name)
        finally:
            _uncompiled_kernels.update(_take_kernels())
            sys.modules.update(compiled_kernels)


def builds_of(name: str) -> dict[str, ModuleType]:
    """The module on the uncompiled kernels, and on the compiled kernels if the checkout has them."""
    compiled = {"compiled": import_module(name)} if IS_COMPILED else {}
    return compiled | {"uncompiled": uncompiled(name)}
