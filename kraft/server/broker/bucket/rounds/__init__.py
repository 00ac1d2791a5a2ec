"""The rounds that write catalogs. Begin with `coordinator`; `replication.backups.moments` explains the cut.

claiming       turns `object.storage.url` into the cluster's bucket
coordinator    decides when a round runs, and serves requests for a restore point
takeover       compares the metadata with the catalogs in the prefix
round, cutter  one round, and its cut
member, hold   each broker's share of a round
last_round     the round before the deletion of a topic, and before a stop
authority      the certificate authority in a catalog
calls          the messages between the brokers
status         the replies to `kraft backups`
"""
