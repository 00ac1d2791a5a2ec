"""Starts a cluster on the log directories of a stopped Apache Kafka.

A node loads this package for a takeover, and until Kafka's files are released. `start` has the steps:

1. Each node examines its directories, and changes nothing: `directories`, `logs`. The metadata come from
   `metadata_log` or from `zookeeper`, as the types of `model`.
2. One voter gathers the results of all nodes (`exchange`), and turns them into a `Plan` (`planning`,
   `partitions`, `settings`). The plan is the first snapshot of the new quorum.
3. Each node builds its own data directory inside each of Kafka's: `building`, `linking`.

From then on the node is an ordinary node after a restart of its whole cluster. `way_back` guards Kafka's
files, and removes either these or the node's own. `kraft.server.config.taken_over` names the folders.
"""
