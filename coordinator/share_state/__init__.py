"""The share coordinator's core: the shard of `__share_group_state`.

A write appends an update. Batches are merged only for a snapshot or a read. The merge ignores the order of
writes, so a write may be repeated or arrive late. A leader's read stores the epoch that fences. Only a write
or a reset changes the epoch to whose log the offsets belong, so a repeated read hides no loss.
"""
