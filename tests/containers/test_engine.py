"""The engine runs the image, and shares files with the tests."""

import pytest

from kraft.version import __version__
from tests.containers.engines import Engine

pytestmark = pytest.mark.containers


def test_the_image_has_this_version(engine: Engine) -> None:
    assert __version__ in engine.run(engine.program, "run", "--rm", engine.image, "--version").stdout


def test_a_container_reads_a_shared_folder(engine: Engine) -> None:
    folder = engine.new_folder()
    (folder / "note").write_text("shared")
    flags = ("--rm", "--entrypoint=cat", f"--volume={folder}:/mnt:ro,z")
    assert engine.run(engine.program, "run", *flags, engine.image, "/mnt/note").stdout == "shared"
