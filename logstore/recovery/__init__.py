"""Opens logs, finds their damage, and repairs them. Begin with `recovery`.

`absence` turns a missing file into a hole, so a log keeps its start. Each failed checksum or read marks its
range in `integrity`, and the broker's scrubber repairs that range. A `summary` only saves time.
"""
