"""Kafka's wire protocol and record batches, without I/O."""
