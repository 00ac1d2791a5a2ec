"""Runs Kafka Connect, Kafka Streams and MirrorMaker 2, and counts their records through a broker's death."""
