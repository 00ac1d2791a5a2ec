"""The exception of test clusters."""


class ClusterError(Exception):
    """A test cluster cannot carry out a call. The message gives the reason and the remedy."""
