"""Clusters with a bucket: backups, tiered topics and restores. Begin with `history`; tests use `cluster`."""
