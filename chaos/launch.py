"""Starts a module of `chaos` as a child process.

`python -m chaos.…` would not do: an installed `chaos` lies in `kraft/_bundled`, which is not on the child's
path, and an application may have its own `chaos`. So the child runs this file, which knows its own folder.
"""

import runpy
import sys
from pathlib import Path

PACKAGES = Path(__file__).parents[1]
"""The folder with the server's packages: a checkout, or `kraft/_bundled`."""


def module_command(module: str, *arguments: str) -> list[str]:
    """The command line that runs `module` as `python -m` would."""
    return [sys.executable, "-P", __file__, module, *arguments]


if __name__ == "__main__":
    sys.path.insert(0, str(PACKAGES))
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
