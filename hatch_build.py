"""Compiles the record kernels with mypyc, while a wheel or an editable install is built.

If the hook cannot compile them, the install goes on without their library. An installer gives up if it cannot
get a declared requirement, so the hook fetches mypyc itself. With HATCH_BUILD_NO_HOOKS=1, Hatch does not run
the hook, and the wheel is pure Python.

`python hatch_build.py` compiles the kernels of the checkout, unless their library is current.

The compiler works on a copy of the kernels: a library beside its source would hide later changes.
"""

import os
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from importlib import metadata
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parent
KERNELS = Path("kafkawire", "kernels")
KERNEL_LIBRARY = runpy.run_path(str(ROOT / "kafkawire" / "kernel_library.py"))
LIBRARY_FILES = f"*{EXTENSION_SUFFIXES[0]}"
PROJECT_TOOLS = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]
COMPILER = PROJECT_TOOLS["hatch"]["build"]["targets"]["wheel"]["hooks"]["custom"]["compiler"]
COMPILER_FOLDER = "fetched-compiler"
"""The subfolder of the working copy for the packages of COMPILER, if the build's environment lacks them."""

KERNELS_CONFIG = f"""
[mypy]
cache_dir = {os.devnull}
ignore_missing_imports = True
follow_imports = skip
warn_unreachable = True
"""
"""The compiler sees nothing outside the kernels, so it cannot inline a constant that their digest misses.

Code that mypy takes for unreachable is not compiled, so such code must fail the build.
"""


class CompilingHook(BuildHookInterface):
    """Adds the kernels' library to a wheel. An editable install gets the library in the checkout."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile."""
        self._work = tempfile.TemporaryDirectory(prefix="kraft-compiling-")
        if version == "editable":
            compile_checkout()
            return
        copy = Path(self._work.name)
        folder = compile_kernels(copy)
        if folder is not None:
            for library in folder.glob(LIBRARY_FILES):
                build_data["force_include"][str(library)] = str(library.relative_to(copy))
            build_data.update(infer_tag=True, pure_python=False)

    def finalize(self, *_: object) -> None:
        """Remove the copy."""
        self._work.cleanup()


def may_have_compiler() -> bool:
    """Whether a build is worth trying. Windows' Python names no compiler, so only the build can tell."""
    has_headers = Path(sysconfig.get_path("include"), "Python.h").exists()
    command = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "")
    return has_headers and (not command or shutil.which(command[0]) is not None)


def is_installed(requirement: Requirement) -> bool:
    """Whether the build's environment has an allowed version of a package."""
    try:
        return metadata.version(requirement.name) in requirement.specifier
    except metadata.PackageNotFoundError:
        return False


def fetch_compiler(copy: Path) -> bool:
    """Install COMPILER into the working copy. Returns whether that has worked.

    The installer follows the user's configuration files and variables. A build never sees the options on the
    user's command line.
    """
    # uv tells its children where it is. A pip that is one of them, as under `uv run`, has its own settings.
    if (uv := os.environ.get("UV")) and "PIP_BUILD_TRACKER" not in os.environ:
        install = [uv, "pip", "install", "--python", sys.executable]
        constraints = os.environ.get("UV_BUILD_CONSTRAINT", "").split()
    else:  # an isolated build hides the user's pip
        environment = copy / "installer"
        if subprocess.call([sys.executable, "-I", "-m", "venv", environment]):
            return False
        python = Path(sysconfig.get_path("scripts", "venv", {"base": str(environment)}), "python")
        install = [str(python), "-I", "-m", "pip", "install", "--no-compile", "--retries", "2"]
        constraints = os.environ.get("PIP_BUILD_CONSTRAINT", "").split()
    options = ["--quiet", "--only-binary", ":all:", "--target", str(copy / COMPILER_FOLDER)]
    options += (f"--constraint={file}" for file in constraints)
    try:
        return subprocess.call([*install, *options, *COMPILER], stdin=subprocess.DEVNULL) == 0
    except OSError:
        return False


def compile_checkout() -> None:
    """Give the checkout a current library of the kernels, and remove the older libraries."""
    if KERNEL_LIBRARY["library_folder"](ROOT / KERNELS).exists():
        return
    with tempfile.TemporaryDirectory(prefix="kraft-compiling-") as copy:
        if (built := compile_kernels(Path(copy))) is None:
            return
        target = ROOT / built.relative_to(copy)
        staging = target.parents[1] / Path(copy).name
        try:
            # The folder appears whole, because another process may import the kernels meanwhile.
            shutil.copytree(built, staging / target.name)
            shutil.rmtree(target.parent, ignore_errors=True)
            staging.rename(target.parent)
        except OSError as error:
            warn_uncompiled(str(error))


def compile_kernels(copy: Path) -> Path | None:
    """Compile a copy of the kernels. Returns the folder of their library, or None after a warning."""
    if not may_have_compiler():
        warn_uncompiled("a C compiler or Python's header files are missing")
        return None
    if not (all(is_installed(Requirement(line)) for line in COMPILER) or fetch_compiler(copy)):
        warn_uncompiled(f"{' and '.join(COMPILER)} cannot be installed")
        return None
    built = shutil.ignore_patterns("__pycache__", "_compiled")
    shutil.copytree(ROOT / KERNELS, copy / KERNELS, ignore=built)
    (copy / KERNELS.parent / "__init__.py").touch()
    modules = [str(KERNELS / file.name) for file in KERNEL_LIBRARY["kernel_sources"](copy / KERNELS)]
    if not run_compiler(copy, modules):
        warn_uncompiled("their build has failed")
        return None
    folder = KERNEL_LIBRARY["library_folder"](copy / KERNELS)
    folder.mkdir(parents=True)
    for library in list((copy / KERNELS).glob(LIBRARY_FILES)):
        library.rename(folder / library.name)
    if not kernels_load(copy):
        warn_uncompiled("this Python cannot load their library. Is CC a compiler for another platform?")
        return None
    return folder


def kernels_load(copy: Path) -> bool:
    """Whether this Python, after which the wheel is named, can load the kernels of the working copy."""
    shutil.copy(ROOT / "kafkawire" / "kernel_library.py", copy / "kafkawire")
    program = "import sys; from kafkawire.kernels import IS_COMPILED; sys.exit(not IS_COMPILED)"
    variables = os.environ | {"PYTHONPATH": str(copy), "KAFKAWIRE_UNCOMPILED": ""}
    return subprocess.call([sys.executable, "-B", "-c", program], cwd=copy, env=variables) == 0


def warn_uncompiled(reason: str) -> None:
    """Say why the kernels have no library."""
    print(f"warning: the record kernels will run uncompiled: {reason}", file=sys.stderr)


def run_compiler(copy: Path, modules: list[str]) -> bool:
    """Run `compile_in_place` in a process of its own. Returns whether that has worked."""
    (copy / "mypy.ini").write_text(KERNELS_CONFIG)
    command = [sys.executable, "-P", str(ROOT / "hatch_build.py"), *modules]
    search_path = filter(None, [str(copy / COMPILER_FOLDER), os.environ.get("PYTHONPATH")])
    return (
        subprocess.call(command, cwd=copy, env=os.environ | {"PYTHONPATH": os.pathsep.join(search_path)}) == 0
    )


def compile_in_place(*modules: str) -> None:
    """Compile these files of the working directory into one library."""
    from mypyc.build import mypycify
    from setuptools import setup

    extensions = mypycify(list(modules), opt_level="2", debug_level="0", group_name=KERNEL_LIBRARY["LIBRARY"])
    for extension in extensions:  # a newer compiler's warning must not cost the user the library
        extension.extra_compile_args = [flag for flag in extension.extra_compile_args if flag != "-Werror"]
    arguments = ["--quiet", "build_ext", "--inplace", "--parallel", "2"]
    setup(packages=[], ext_modules=extensions, script_args=arguments)


if __name__ == "__main__":
    if sys.argv[1:]:
        compile_in_place(*sys.argv[1:])
    else:
        compile_checkout()
