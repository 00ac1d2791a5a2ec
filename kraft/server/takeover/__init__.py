"""Starts a cluster on the log directories of a stopped Apache Kafka.

A node loads this package for a takeover, and until Kafka's files are released. `start` has the steps:

1. Each node examines its directories, and changes nothing: `directories`, `logs`. The metadata come from
   `metadata_log` or from `zookeeper`, as the types of `model`. `space` judges the disks.
2. One voter gathers the results of all nodes (`exchange`), and turns them into a `Plan` (`planning`,
   `partitions`, `settings`). The plan is the first snapshot of the new quorum.
3. Each node asks retention what it would delete (`expiry`), and builds its own data directory inside each of
   Kafka's: `building`, `linking`.

The dry run takes the same steps without the exchange and the building, and also looks for `streams_groups`.

From then on the node is an ordinary node after a restart of its whole cluster. `way_back` guards Kafka's
files, and removes either these or the node's own. `only_copies` lists what either would lose.
`kraft.server.config.taken_over` names the folders.
"""
