"""Takes and finishes the tasks of share groups.

1. The broker that gets `take` is the tasks' *holder*. The holder runs a member of the group (`member`), which
   renews the locks, and claims them from a new leader.
2. Each task has a *receipt*, which names its holder and its lock (`receipts`).
3. Any broker passes an outcome on to the holder (`service`).
4. If the holder is gone, the broker acknowledges at the leader, under the member's id (`orphans`). A leader
   therefore keeps the locks of a lost relayed connection until they expire.
"""
