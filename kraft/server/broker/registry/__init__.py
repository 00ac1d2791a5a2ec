"""The schema registry in a broker. Its core is `coordinator.schemas`, and docs/design/registry.md its design.

1. A request arrives by HTTP (`kraft.server.registry_port`), by a private call, or from another part.
2. `service` takes it to the coordinator, the leader of `__kraft_schemas`, as one of the `commands`.
3. There `rest` or `adopting` works on the shard through a `Visit`. `workers` parse in child processes.
4. The reply leaves when all that the visit saw is committed, and `roll_call` has found no successor.

A broker that never meets a schema loads only `registry`, `context` and `roll_call`.
"""
