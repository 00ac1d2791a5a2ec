"""The simulation of two clusters, of which one mirrors the other.

- `history`: the stories, from the first copy to a promotion and a reversal
- `sides`: one cluster with its faults
- `ledger`: everything that one cluster has committed
- `prefixes`: the checks after each change of a replica
- `verdicts`: the checks of healed clusters
- `workloads`, `operators`: the clients
"""
