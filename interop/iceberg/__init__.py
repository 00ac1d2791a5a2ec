"""Reads Iceberg tables with other projects' readers, after a transactional load through failures."""
