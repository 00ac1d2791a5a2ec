"""The invariants of a simulated cluster, and the comparison of its replicas at the end."""
