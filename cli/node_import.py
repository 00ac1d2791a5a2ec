"""Imports the node's code, without the parts of its libraries that a node does not use.

aiohttp loads the certificates on import, which costs a tenth of a second and two megabytes. Nodes trust only
the cluster's secret. pysyncobj loads `cryptography`, seven megabytes, for a transport that nodes do not use.
The modules of `_UNUSED`, and the C++ runtime that frozenlist's extension needs, take four megabytes.
"""

from __future__ import annotations

import gc
import importlib
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Final

from cli.deferred_modules import deferred
from kraft.server.config import NodeConfig

_CA_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
"""The environment variables that override OpenSSL's CA locations."""
_UNUSED: Final = {
    "argparse": ("ArgumentParser",),
    "email.parser": ("HeaderParser",),
    "email.policy": ("HTTP",),
    "gzip": (),
    "html": ("escape",),
    "idna": (),
    "shutil": (),
    "urllib.request": ("getproxies", "proxy_bypass"),
}
"""Modules that aiohttp, yarl and pysyncobj import for other features, with the names that they take."""


def without_ca_certificates() -> AbstractContextManager[None]:
    """Hide all certificate authorities from OpenSSL within this context."""
    return _environment(dict.fromkeys(_CA_VARIABLES, os.devnull))


@contextmanager
def _environment(variables: Mapping[str, str]) -> Iterator[None]:
    before = {name: os.environ.get(name) for name in variables}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


@contextmanager
def _hidden(package: str) -> Iterator[None]:
    """Make the import of a package fail within this context, unless the package is loaded."""
    is_hidden = sys.modules.setdefault(package, None) is None  # type: ignore[arg-type]
    try:
        yield
    finally:
        if is_hidden:
            del sys.modules[package]


def import_node() -> Callable[[NodeConfig], int]:
    """Import `kraft.server.node_process.main`. Only for a process that runs nothing but a node."""
    # Imports create many objects and hardly any garbage. Collecting them would take a tenth of the start.
    gc.disable()
    with without_ca_certificates(), _hidden("cryptography"):
        with deferred(_UNUSED), _environment({"FROZENLIST_NO_EXTENSIONS": "1"}):
            for library in ("aiohttp.web", "pysyncobj"):
                importlib.import_module(library)
        from kraft.server.node_process import main
    gc.freeze()
    gc.enable()
    return main
