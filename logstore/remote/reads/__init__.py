"""Reads a tiered log below its local start, without waiting. Begin with `reader`."""
