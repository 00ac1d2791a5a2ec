"""The group coordinator's shell, around `coordinator.group`."""
