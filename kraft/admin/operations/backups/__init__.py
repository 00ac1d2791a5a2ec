"""The backup in a cluster's bucket. Begin with `status`. Every failure is an OperationError."""
