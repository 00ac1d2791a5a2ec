"""The transaction coordinator's shell, around `coordinator.transaction`; markers and producer ids."""
