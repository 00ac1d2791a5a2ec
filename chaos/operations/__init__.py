"""Histories of operator actions: restoring backups, replacing disks, creating large topics."""
