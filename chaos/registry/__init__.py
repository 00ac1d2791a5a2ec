"""Simulates a schema registry whose clients register and delete through failovers and compaction."""
