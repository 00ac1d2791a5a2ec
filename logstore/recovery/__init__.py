"""Opens logs, finds their damage, and repairs them. Begin with `recovery`.

`absence` turns a missing file into a hole, so a log keeps its start. `integrity` records the range of each
failed checksum or read, and the broker's scrubber repairs that range. A `summary` only saves time at a start.

Four words recur:

- *Damage* is any part of a log that should be readable and is not: a corrupt batch, or a hole.
- A *hole* is the missing end of a closed segment. The batches once existed, and a repair brings them back.
- A *gap* is a range of offsets without batches. Compaction leaves gaps, which are no damage.
- A *replay gap* (`ReplayGap`) is damage that a replay of the producers' state had to skip.
"""
