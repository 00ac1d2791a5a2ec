"""Imports the node's code, without `cryptography`.

pysyncobj would load that library, seven megabytes, for a transport that nodes do not use. A node loads the
library when its configuration needs certificates or tokens.
"""

import gc
import sys
from collections.abc import Callable

from kraft.server.config import NodeConfig


def import_node() -> Callable[[NodeConfig], int]:
    """Import `kraft.server.node_process.main`. Only for a process that runs nothing but a node."""
    # Imports create many objects and hardly any garbage. Collecting them would take a tenth of the start.
    gc.disable()
    if "cryptography" not in sys.modules:
        sys.modules["cryptography"] = None  # type: ignore[assignment]  # makes the import fail
        try:
            import pysyncobj  # noqa: F401
        finally:
            del sys.modules["cryptography"]
    from kraft.server.node_process import main
    from kraft.server.system.long_lived import freeze_imports

    freeze_imports()
    gc.enable()
    return main
