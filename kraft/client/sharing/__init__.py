"""A member of a share group: its share sessions, its locks, and its capacity for each leader."""
