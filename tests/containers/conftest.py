"""The fixtures `engine` and `rig`, with the images of this checkout.

The tests of `engine` run with the slim image and with the full one, both built with the default arguments.

`CONTAINERS_RIG` names the rig's folder, and selects the rig even beside the user's own engine.
`CONTAINERS_IMAGE` names an image that the engine already has, which saves the build.
"""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.containers.engines import IMAGE, SLIM_IMAGE, Engine, own_engine, own_program, rig_engine

GIVEN_RIG = os.environ.get("CONTAINERS_RIG")
GIVEN_IMAGE = os.environ.get("CONTAINERS_IMAGE")
DEFAULT_RIG = "/var/cache/kraft-node/rig"
"""The rig's user must be able to reach the folder, which rules out root's home."""


def with_image(engine: Engine) -> Engine:
    if not GIVEN_IMAGE:
        engine.build(engine.image, engine.source)
    return engine


@pytest.fixture(scope="session")
def rig() -> Iterator[Engine]:
    """The rig, for tests that cannot use the user's engine."""
    with rig_engine(Path(GIVEN_RIG or DEFAULT_RIG).resolve(), GIVEN_IMAGE or IMAGE) as started:
        yield with_image(started)


@pytest.fixture(scope="session")
def own_or_rig(request: pytest.FixtureRequest) -> Iterator[Engine]:
    """The user's Docker or podman if one answers, and otherwise the rig."""
    if not GIVEN_RIG and (program := own_program()):
        with own_engine(program, GIVEN_IMAGE or IMAGE) as own:
            yield with_image(own)
    else:
        yield request.getfixturevalue("rig")


@pytest.fixture(scope="session", params=["given"] if GIVEN_IMAGE else ["slim", "full"])
def engine(request: pytest.FixtureRequest, own_or_rig: Engine) -> Engine:
    if request.param != "slim":
        return own_or_rig
    own_or_rig.build(SLIM_IMAGE, own_or_rig.source, "--target=slim")
    return replace(own_or_rig, image=SLIM_IMAGE)
