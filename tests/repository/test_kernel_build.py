"""The record kernels are compiled wherever they can be, and a library never hides a change of its source."""

import shutil
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from kafkawire import kernels
from kafkawire.kernel_library import library_folder
from tests.kernel_builds import needs_compiler, uncompiled

PACKAGE = Path(kernels.__file__).parent
MODULES = sorted(
    f"kafkawire.kernels.{file.stem}" for file in PACKAGE.rglob("*.py") if file.stem != "__init__"
)
pytestmark = needs_compiler


@pytest.mark.parametrize("name", MODULES)
def test_a_kernel_is_compiled_and_also_loads_from_its_source(name: str) -> None:
    assert kernels.IS_COMPILED, "run `make kernels`"
    assert uncompiled(name).__file__.endswith(".py")
    assert not import_module(name).__file__.endswith(".py")


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """The kernels in a copy of `kafkawire`."""
    return shutil.copytree(PACKAGE.parent, tmp_path / "kafkawire") / "kernels"


def printed(copy: Path, expression: str) -> str:
    command = [
        sys.executable,
        "-c",
        f"from kafkawire.kernels import IS_COMPILED, varints; print({expression})",
    ]
    return subprocess.check_output(command, cwd=copy.parents[1], text=True).strip()


@pytest.mark.cluster
def test_changed_source_runs_in_place_of_the_library(copy: Path) -> None:
    assert printed(copy, "IS_COMPILED") == "True"
    with (copy / "varints.py").open("a") as source:
        source.write("CHANGE = 7\n")
    assert printed(copy, "IS_COMPILED, varints.CHANGE") == "False 7"


@pytest.mark.cluster
def test_the_source_runs_if_the_library_does_not_load(copy: Path) -> None:
    for library in library_folder(copy).iterdir():
        library.write_bytes(b"for another machine")
    assert printed(copy, "IS_COMPILED") == "False"
