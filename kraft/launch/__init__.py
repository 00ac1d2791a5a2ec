"""Starts and stops node processes on this machine."""

CONTAINER_LISTENER = "CONTAINERS"
"""The name of the listener that a broker opens for clients in containers."""
