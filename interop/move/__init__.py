"""Moves a stack of four programs from Apache Kafka to kraft-node and back, and counts their records."""
