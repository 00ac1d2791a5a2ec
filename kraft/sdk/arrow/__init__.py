"""Reads records into Arrow tables. Only `extra` and `decimals` can be imported without pyarrow."""
