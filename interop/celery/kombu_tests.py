"""Applies kombu's tests for all transports to TEST_BROKER. Runs as `t/integration/test_broker.py` there."""

import os
import socket
from collections.abc import Iterator
from importlib import import_module

import pytest
from kombu import Connection

import kraft.celery  # noqa: F401 - registers the transport

_BROKER = os.environ["TEST_BROKER"]
_CLASSES = (
    *("BasicFunctionality", "BaseExchangeTypes", "BaseTimeToLive", "BasePriority"),
    *("BaseMessage", "BaseEventLoop", "BaseFailover"),
)

for _name in _CLASSES:
    _base = getattr(import_module("t.integration.common"), _name)
    # On Redis, a lower number is more urgent.
    globals()[f"test_{_name}"] = type(f"test_{_name}", (_base,), {"PRIORITY_ORDER": "desc"})


@pytest.fixture
def dead_url() -> Iterator[str]:
    """A broker's URL with a port that refuses connections."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"{_BROKER.partition(':')[0]}://127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def connection() -> Connection:
    """A connection to the broker."""
    return Connection(_BROKER)


@pytest.fixture
def invalid_connection(dead_url: str) -> Connection:
    """A connection that fails."""
    return Connection(dead_url)


@pytest.fixture
def failover_connection(dead_url: str) -> Connection:
    """A connection whose first address fails."""
    return Connection(f"{dead_url};{_BROKER}")
