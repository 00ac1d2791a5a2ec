"""The controller's decisions on mirrors.

- `mirrors`: the entry, and the mirrors themselves
- `topic_states`: the steps of a topic from PREPARING to STOPPED
- `topic_sync`: new topics, partitions and configs
"""
