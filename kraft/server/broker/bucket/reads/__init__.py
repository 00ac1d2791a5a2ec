"""Serves the reads of tiered logs below their local start. `logstore.remote.reads` is the core."""
