"""The rules of backups and restores. Begin with `catalog`; docs/bucket/format.md has the layout."""
