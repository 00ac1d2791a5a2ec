"""Lets a node's process use the modules of the compiled build.

The compiled modules lie in a folder of their own, where no import finds them until `load` is called. Only
nodes call it. Compiled code checks types, and cannot be patched or subclassed, so the SDK, the commands and
the simulations run the source on every build.
"""

import os
import sys
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location

FOLDER = os.path.join(os.path.dirname(__file__), "_compiled")
"""`hatch_build.py` names each file after the full name of its module, such as `logstore.log`."""


class _Finder:
    def __init__(self, libraries: dict[str, str]) -> None:
        self._libraries = libraries

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> ModuleSpec | None:
        library = self._libraries.get(name)
        return None if library is None else spec_from_file_location(name, library)


def libraries() -> dict[str, str]:
    """The path of each compiled module by its name. Empty on the default build."""
    if os.environ.get("KAFKAWIRE_UNCOMPILED") == "1" or not os.path.isdir(FOLDER):
        return {}
    suffix = EXTENSION_SUFFIXES[0]
    files = [file for file in os.listdir(FOLDER) if file.endswith(suffix)]
    return {file.removesuffix(suffix): os.path.join(FOLDER, file) for file in files}


def load() -> None:
    """Let later imports find the compiled modules, unless one of those modules is imported already.

    Compiled modules call each other directly. Beside the source of one of them, a process would have two
    versions of its classes.
    """
    found = libraries()
    if found and sys.modules.keys().isdisjoint(found):
        sys.meta_path.insert(0, _Finder(found))
