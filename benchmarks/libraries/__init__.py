"""The same work for each Python client library, with default settings and in its own idiom."""
