"""The controllers' replicated log. Begin with `driver`.

`raft` uses pysyncobj for elections and replication, and adds the safety rules that pysyncobj lacks. `storage`
keeps journal, term, vote and snapshots. Entries are raw bytes; no pickle is loaded.

pysyncobj's own membership change stays off, because it allows two changes at once. In a dynamic quorum, an
entry holds the whole set of voters, and takes effect when it is appended. A voter is a node id and a
directory id, so an emptied or repaired controller returns as a learner.
"""
