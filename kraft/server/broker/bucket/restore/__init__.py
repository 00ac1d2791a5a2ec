"""Restores. `cluster` or `topic` creates topics, `builds` gives them their logs, and `reports` ends that."""
