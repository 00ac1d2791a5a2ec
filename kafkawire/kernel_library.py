"""Finds the compiled library of `kafkawire.kernels`.

Python prefers a library to the source file beside it, however old the library is. The library therefore lies
in a subfolder that is named after a digest of the sources. After any edit the digest names a folder that does
not exist, and the source runs until the next build.

`hatch_build.py` runs this file before anything is installed, so it imports only the standard library.
"""

import os
from collections.abc import MutableSequence
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import source_hash
from pathlib import Path

LIBRARY = "kafkawire.kernels._library"
"""The name under which mypyc groups the kernels."""


def kernel_sources(package: Path) -> list[Path]:
    """The files of the package that are compiled."""
    return sorted(package.glob("[a-z]*.py"))


def library_folder(package: Path) -> Path:
    """The folder of the library that fits the package's present sources and this interpreter."""
    sources = b"\0".join(file.name.encode() + file.read_bytes() for file in kernel_sources(package))
    interpreter = EXTENSION_SUFFIXES[0].split(".")[1]
    return package / "_compiled" / interpreter / source_hash(sources).hex()


def load_library(search_path: MutableSequence[str]) -> bool:
    """Put the library first on the package's `__path__`. Returns False if no library fits and loads."""
    if os.environ.get("KAFKAWIRE_UNCOMPILED") == "1":
        return False
    search_path.insert(0, str(library_folder(Path(search_path[0]))))
    try:
        import_module(f"{LIBRARY}__mypyc")
    except ImportError:
        del search_path[0]
        return False
    return True
