"""Iceberg tables of topics, and SQL over topics."""
