"""The rounds that write catalogs. Begin with `round`; docs/design/bucket.md walks through one.

claiming       turns `object.storage.url` into the cluster's bucket
coordinator    decides when a round runs, and serves requests for a restore point
takeover       compares the metadata with the catalogs in the prefix
round          one round
snapshot_taker the snapshot point of a round
member, hold   each broker's share of a round
last_round     the round before the deletion of a topic, and before a stop
authority      the certificate authority in a catalog
calls          the messages between the brokers
status         the replies to `kraft backups`
"""
