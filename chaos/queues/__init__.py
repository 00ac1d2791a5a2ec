"""The workload of a share group, for simulated and real clusters."""
