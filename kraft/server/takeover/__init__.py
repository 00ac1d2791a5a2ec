"""Starts a cluster on the log directories of a stopped Apache Kafka. Only a takeover loads this package."""
