"""A FUSE file system that loses unsynced data in a power loss."""
