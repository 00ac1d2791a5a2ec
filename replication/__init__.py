"""A broker's replicas and their fetches, without I/O. Begin with `partition`.

Three rules go beyond "the high watermark is the smallest log end in the ISR":

- The high watermark stands still while the ISR has fewer than `min.insync.replicas` members, unless all
  replicas are in sync. A replica that has just left the ISR therefore has every committed record (KIP-966).
- A follower that is about to join the ISR limits the high watermark already; see `LeaderRole.committed_end`.
- A replica that a reassignment adds acknowledges only synced records, because the old replica is deleted as
  soon as the new replica is in sync. A replica that a reassignment leaves alone syncs first too.

To *acknowledge* records, a follower fetches from the offset behind them. To *hand over*, a leader asks the
controller to remove the leader itself from the ISR. A follower is *copied anew* if it empties its log, and
fetches the leader's log from the start.
"""
