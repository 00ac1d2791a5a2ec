"""Random ids of clusters and delegation tokens."""

import secrets


def random_id() -> str:
    """16 bytes in Kafka's form. As in Kafka, the id has no leading dash, which would look like a flag."""
    while (text := secrets.token_urlsafe(16)).startswith("-"):
        pass
    return text
