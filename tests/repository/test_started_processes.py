"""The check of the `cluster` marker sees any program, not only Python."""

import os
import subprocess

import pytest

from tests.started_processes import noting_processes

pytestmark = pytest.mark.cluster

STARTS = {
    "subprocess": lambda: subprocess.run(["true"], check=True),
    "system": lambda: os.system("true"),
    "spawn": lambda: os.waitpid(os.posix_spawnp("true", ["true"], {}), 0),
}


@pytest.mark.parametrize("way", STARTS)
def test_a_program_is_noted(way: str) -> None:
    with noting_processes() as started:
        assert started == []
        STARTS[way]()
    assert "true" in str(started)
