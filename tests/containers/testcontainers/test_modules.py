"""The Kafka modules of Testcontainers start this image, and a second container finds the records."""

import shutil
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from interop.jvm import SHORT_LIVED, fetch, java
from tests.containers.compose.projects import NUMBERS
from tests.containers.engines import Engine
from tests.sdk.servers.apache import CACHE

pytestmark = pytest.mark.containers

FOLDER = "tests/containers/testcontainers"


@pytest.fixture
def volume(engine: Engine) -> Iterator[str]:
    name = f"kraft-{uuid.uuid4().hex}"
    engine.run(engine.program, "volume", "create", name)
    yield name
    engine.run(engine.program, "volume", "rm", "--force", name, check=False)


@pytest.fixture(scope="module")
def image(engine: Engine) -> Iterator[str]:
    """Python's module takes the tag for a version of Confluent Platform, and wants 7.0.0 for KRaft."""
    name = "localhost/kraft-node-for-testcontainers:7.0.0"
    engine.run(engine.program, "tag", engine.image, name)
    yield name
    engine.run(engine.program, "rmi", name)


@pytest.fixture(scope="module")
def jars(engine: Engine) -> Path:
    fetched = fetch(Path(__file__).with_name("testcontainers.xml"), CACHE / "testcontainers/jars")
    return shutil.copytree(fetched, engine.new_folder() / "jars")


@pytest.mark.parametrize("mode", ["zookeeper", "kraft"])
def test_python(mode: str, engine: Engine, image: str, volume: str) -> None:
    done = engine.run(engine.python, engine.source / FOLDER / "python_module.py", image, mode, volume)
    assert list(map(int, done.stdout.split())) == NUMBERS


@pytest.mark.parametrize("kind", ["apache", "confluent"])
def test_java(kind: str, engine: Engine, image: str, volume: str, jars: Path) -> None:
    program = str(engine.source / FOLDER / "JavaModule.java")
    line = java(jars, program, image, kind, volume, options=SHORT_LIVED)
    done = engine.run(*line, variables={"TESTCONTAINERS_CHECKS_DISABLE": "true"})
    assert list(map(int, done.stdout.split())) == NUMBERS
