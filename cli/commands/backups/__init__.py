"""`kraft backups`."""
