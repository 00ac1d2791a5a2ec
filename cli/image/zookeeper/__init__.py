"""Lets the brokers of a file with ZooKeeper form one cluster.

A container sees only its own variables, so each such broker looks like a single broker. The brokers therefore
meet in the file's ZooKeeper: the first founds a dynamic quorum, and the others join it. ZooKeeper holds only
ids and addresses, and a node that has data can start without it.

`seating` decides, `meeting` does so under a lock in ZooKeeper, and `session` connects kazoo. `forming`
turns the outcome into a node's configuration. `lookup` finds the brokers for a tool.
"""
