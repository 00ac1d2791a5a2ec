"""`kraft mirrors`."""
