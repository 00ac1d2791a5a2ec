"""Fixtures of the tests of `dev --compose`."""

import fcntl
import tempfile
from pathlib import Path

import pytest


@pytest.fixture
def preferred_ports():
    """Keeps two tests from choosing the same port, such as the console's, before either has bound it."""
    with Path(tempfile.gettempdir(), "kraft-node-preferred-ports.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
