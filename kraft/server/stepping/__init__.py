"""Splits long work into steps, so that the event loop serves heartbeats and other clients in between.

Work is a generator that yields after each step (`kafkawire.steps`). Steps that wait for a disk or for the
bucket (`logstore.steps`) are taken by the one `runner`. The modules `disk_threads` and `read_threads` have
the threads in which steps wait.

The one `scheduler` decides whose steps come next, by the policy of `fair_shares`. Requests use it through
`turns`, coroutines through `pace`, and the upkeep of logs through `spread`. See docs/design/scheduling.md.
"""
