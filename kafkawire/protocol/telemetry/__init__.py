"""Requests by which clients push their metrics (KIP-714)."""
