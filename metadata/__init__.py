"""The cluster's state, as `records` and an `image`, and the decisions that change it, without I/O.

`controller` makes the decisions. `autopilot` plans moves and changes of the voters. `levels` gates new
records, messages and files: brokers state their levels when they register, and controllers in the handshake.
"""
