"""Flows of records: transactions, exactly-once processing, retries, dead letters and delays."""
