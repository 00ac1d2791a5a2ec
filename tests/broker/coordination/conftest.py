"""Replicas with a test-controlled clock and log, as in the coordinator tests."""

from tests.coordinator.conftest import clock, make_replica

__all__ = ["clock", "make_replica"]
