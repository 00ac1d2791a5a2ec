"""Differences in behaviour between API versions, so that no handler compares version numbers."""
