"""A broker's work with the cluster's bucket: backups, tiered topics and restores. Begin with `bucket`."""
