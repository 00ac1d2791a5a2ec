"""The decisions about the bucket, its catalogs and restores. Begin with `bucket`."""
