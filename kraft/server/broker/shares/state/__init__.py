"""The stored state of share partitions. `persister` sends commands, and `coordinator` runs them."""
