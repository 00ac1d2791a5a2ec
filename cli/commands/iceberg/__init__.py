"""`kraft iceberg` and `kraft sql`."""
