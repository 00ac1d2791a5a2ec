"""Imports the node's code without loading the system's CA certificates.

aiohttp loads them on import, which costs a tenth of a second and two megabytes. Nodes trust only the
cluster's secret.
"""

from __future__ import annotations

import gc
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from kraft.config import NodeConfig

_WHERE: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
"""The environment variables that override OpenSSL's CA locations."""


@contextmanager
def no_authorities() -> Iterator[None]:
    """Hide all certificate authorities from OpenSSL within this context."""
    before = {name: os.environ.get(name) for name in _WHERE}
    os.environ.update(dict.fromkeys(_WHERE, os.devnull))
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


def import_node() -> Callable[[NodeConfig], int]:
    """Import `kraft.node.main`. Only for a process that runs nothing but a node."""
    # Imports create many objects and hardly any garbage. Collecting them would take a tenth of the start.
    gc.disable()
    with no_authorities():
        from kraft.node import main
    gc.freeze()
    gc.enable()
    return main
