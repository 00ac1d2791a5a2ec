"""Mirrors: topics that follow another cluster's topics, at the same offsets (KIP-1279).

Each broker copies the partitions that it leads, and the offsets of the groups that it coordinates. The active
broker with the lowest id also copies topics, configs, ACLs and quotas. `replication.mirrors` has the rules
for a partition, and `metadata.controller.mirrors` those for a topic. docs/design/mirrors.md has the design.

- `mirrors`: the broker's part. A broker without mirrors loads only this module and `context`
- `mirror`: one mirror's jobs on this broker
- `source`, `source_log`, `source_groups`, `login`: the client of the source
- `copies`, `source_fetcher`: the records
- `reports`: promotions and lasting problems, for the controller
- `schema_sync`, `schema_source`, `copied_schemas`: the schema registry, which its coordinator copies
- `late_changes`, `way_back`: the comparison of promoted topics with the source
- `topic_sync`, `topic_configs`, `group_sync`, `access_sync`: everything else that follows
"""
