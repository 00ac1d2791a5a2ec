"""The broker: a shell around the cores, with a folder for each job. Begin with `broker` and `part`.

A client passes four checks. Each check is absent where it is not configured.

1. `network.tls_transport` decrypts into the connection's request buffer.
2. `network.login` is the connection's dispatcher until the login.
3. `quotas` charges each request, and mutes the connection.
4. `access` removes refused items before the handler runs. Handlers that take bytes ask `access.rights`.

Nodes talk to each other only on `node.listener`, so they need no principal.
"""
