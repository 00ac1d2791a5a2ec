"""A broker's replicas and their fetches, without I/O. Begin with `partition`.

Nothing commits under `min.insync.replicas`, unless all replicas are in sync. A follower that is about to join
the ISR counts for the high watermark. A replica that a move adds acknowledges only synced records.
"""
