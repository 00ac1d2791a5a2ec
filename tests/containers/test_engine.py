"""The engine runs the image, and shares files with the tests."""

import pytest

from kraft.version import __version__
from tests.containers.engines import SLIM_IMAGE, Engine

pytestmark = pytest.mark.containers


def test_the_image_has_this_version(engine: Engine) -> None:
    shown = engine.run(engine.program, "run", "--rm", engine.image, "--version")
    assert shown.stdout.split() == [__version__]
    assert "Record kernels: compiled" in shown.stderr


EVERY_MODULE = """
import importlib, os, pkgutil, sys
import kraft.__main__ as boot
boot.find_server()
import gssapi, uvloop
for package in sys.argv[1:]:
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}."):
        if not any(each in module.name for each in ("__main__", "windows", "iceberg", "object_store")):
            importlib.import_module(module.name)
cached = (getattr(each, "__cached__", None) for each in list(sys.modules.values()))
print(*(each for each in cached if isinstance(each, str) and not os.path.exists(each)))
"""


def test_the_node_the_registry_and_the_tools_load_from_bytecode(engine: Engine) -> None:
    packages = ("kraft.server", "kraft.schemas", "cli")
    done = engine.run(engine.program, "run", "--rm", engine.image, "python", "-c", EVERY_MODULE, *packages)
    assert done.stdout.split() == []


def test_protoc_runs(engine: Engine) -> None:
    program = (
        "from kraft.schemas.parsing import SchemaType, parse; parse(SchemaType.PROTOBUF, 'message A {}')"
    )
    engine.run(engine.program, "run", "--rm", engine.image, "python", "-c", program)


def test_a_feature_that_the_slim_image_lacks_names_the_full_one(engine: Engine) -> None:
    program = "from kraft.admin.operations.iceberg.sql import require_libraries; require_libraries()"
    done = engine.run(engine.program, "run", "--rm", engine.image, "python", "-c", program, check=False)
    is_slim = engine.image == SLIM_IMAGE
    assert (bool(done.returncode), "use the full image" in done.stderr) == (is_slim, is_slim)


def test_a_container_reads_a_shared_folder(engine: Engine) -> None:
    folder = engine.new_folder()
    (folder / "note").write_text("shared")
    flags = ("--rm", "--entrypoint=cat", f"--volume={folder}:/mnt:ro,z")
    assert engine.run(engine.program, "run", *flags, engine.image, "/mnt/note").stdout == "shared"
