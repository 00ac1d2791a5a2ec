"""Compiles the produce and replication path into the wheel, with mypyc. `pyproject.toml` lists the modules.

The compiler works on a copy of the packages: a library that stayed in the checkout would hide its source.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LIBRARY = "kafkawire._compiled"
"""All compiled code lies in one library. Each module gets a small file that loads the library."""

MYPY_CONFIG = """
[mypy]
ignore_missing_imports = True
follow_imports = skip
warn_unreachable = True
[mypy-kafkawire.*,logstore.*,metadata.*,replication.*,coordinator.*,kraft.server.*,kraft.process.*,msgspec.*]
follow_imports = silent
[mypy-cramjam.*,crc32c.*]
follow_imports_for_stubs = True
"""
"""The compiler needs only the server's types. Reading the SDK and all libraries would add a minute.

Code that mypy takes for unreachable is not compiled, so such code must fail the build.
"""


class CompilingHook(BuildHookInterface):
    """Adds the compiled modules to a wheel, beside their sources."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile. A failure ends the build."""
        if version == "editable":
            sys.exit("An editable install cannot be compiled. Unset HATCH_BUILD_HOOKS_ENABLE.")
        self._copy = tempfile.TemporaryDirectory(prefix="kraft-compiling-")
        copy, packages = Path(self._copy.name), self.build_config.packages
        for package in packages:
            shutil.copytree(Path(self.root, package), copy / package, ignore=lambda *_: ["__pycache__"])
        (copy / "mypy.ini").write_text(MYPY_CONFIG)
        command = [sys.executable, "-P", __file__, *self.config["modules"]]
        if subprocess.run(command, cwd=copy, check=False).returncode:
            sys.exit("The compiled build has failed. It needs a C compiler and Python's header files.")
        for package in packages:
            for library in (copy / package).rglob(f"*{EXTENSION_SUFFIXES[0]}"):
                # Hatch applies the wheel's `sources` to this path, and so moves it into kraft/_bundled.
                build_data["force_include"][str(library)] = str(library.relative_to(copy))
        build_data.update(infer_tag=True, pure_python=False)

    def finalize(self, *_: object) -> None:
        """Remove the copy."""
        self._copy.cleanup()


def compile_in_place(modules: list[str]) -> None:
    """Compile these files of the working directory."""
    from mypyc.build import mypycify
    from setuptools import setup

    # A higher level has little to gain: six sevenths of a request's time pass outside this library.
    extensions = mypycify(modules, opt_level="1", debug_level="0", group_name=LIBRARY)
    setup(packages=[], ext_modules=extensions, script_args=["--quiet", "build_ext", "--inplace"])


if __name__ == "__main__":
    compile_in_place(sys.argv[1:])
