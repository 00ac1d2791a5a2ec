"""Histories that damage every replica of a partition at once, and demand each record with an intact copy."""
