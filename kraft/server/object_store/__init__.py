"""Access to a bucket, with or without a running cluster. Begin with `store`."""
