"""Reads Compose files as Compose does, without an engine.

`project` finds the services, and `service` gives the values of each. A value is interpolated only when it is
asked for, so a database that lacks its password does not keep Kafka from starting. `container_files` copies
the files that a container would see, and `shell` lists the commands that it would run. A mistake raises
OperationError, which names the file and the line.
"""
