"""Histories of a cluster whose disks have Windows' rules for files."""
