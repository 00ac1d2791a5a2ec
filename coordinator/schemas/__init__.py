"""The core of the schema registry: one shard, whose log is the topic `__kraft_schemas`. Knows no parser.

`values` has the vocabulary, `formats` the records, and `shard` the state. `finding` and `references` read the
state. `registering`, `deleting` and `settings` turn requests into records, and `invariants` checks those
records. docs/design/registry.md has the design.
"""
