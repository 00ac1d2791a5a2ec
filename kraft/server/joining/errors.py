"""The failure of founding or joining."""


class JoinError(Exception):
    """The node cannot found or join a cluster. The message is one line, with the next step."""
