"""Histories in which single machines lose files, are reverted or cloned, or have a wrong clock."""
