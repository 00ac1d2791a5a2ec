"""The transaction coordinator's core. Begin with `shard`."""
