"""Simulations and chaos runs; docs/simulation.md lists the commands.

`quorum`, `cluster`, `replication`, `defaults`, `damage`, `disks`, `losses`, `bucket`, `mirrors`, `registry`
and `operations` simulate histories in virtual time, on `simulation`. Their `mutants` plant bugs that must be
found. `harness` runs real processes behind a proxy that can break each connection, on a file system that
knows what was synced. `judge` judges both kinds of run. `soak` looks for growth with age.
"""
