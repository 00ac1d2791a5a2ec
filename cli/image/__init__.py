"""The programs of the container image, which stands in for the images of Apache, Confluent and Bitnami.

`layout` links one launcher under every name that callers of those images use, and `programs` dispatches by
that name. `start` runs a node: it gathers the container's files and variables, and `settings`, `bitnami`,
`membership` and `volumes` decide. `tools` has Kafka's command line tools.

Before a program runs, `users` chooses its user. `init_process` stands between the engine and a node.
"""
