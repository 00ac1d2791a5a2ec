"""The door to the operating system: everything of the SDK and the programs that differs between systems.

Each module offers the same names on Linux, macOS and Windows. The log's own door is `logstore.system`, and
`kraft.server.system` has the parts that only a node needs.
"""

import sys

IS_LINUX: bool = sys.platform == "linux"
"""For a feature that refuses to run elsewhere, or that has nothing to do there."""
CAN_FORK: bool = sys.platform != "win32"
START_METHOD: str = "fork" if IS_LINUX else "spawn"
"""For `multiprocessing`. The system libraries of macOS may crash in a child that is forked without `exec`."""
