"""Tiered topics: the retention on disk and in the bucket, and the start of new followers."""
