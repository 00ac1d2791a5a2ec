"""Replica fetches: `sessions` and `streams` are the leader's side, and `fetcher` is the follower's.

A follower appends only records that were read at its log end. After an error, a truncation or a new epoch it
starts the partition again, and ignores the replies that the leader sent before that start. A follower takes
one reply at a time if it syncs before it acknowledges, has a full disk, or has a throttled replica.
"""
