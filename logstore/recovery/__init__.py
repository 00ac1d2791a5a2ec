"""Opens logs, finds their damage, and repairs them. docs/design/damage.md has the rules.

Begin with `recovery`, which gets a log's `state` from its files. `absence` turns a missing file into damage.
`integrity` verifies an open log, and `repair` replaces its damaged segments. A `summary` and a `checkpoint`
only save time at a start.

Three words recur:

- *Damage* is a range of offsets that should be readable, and is not.
- A *hole* is damage without entries, so that not even the headers of its batches are known.
- A *gap* is a range of offsets without batches. Compaction leaves gaps, which are no damage.
"""
