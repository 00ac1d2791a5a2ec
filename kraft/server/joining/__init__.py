"""`kraft-node run --init` and `--join`: nodes that get their id, secret and certificate from the cluster.

Before the node starts, `entry` founds a cluster or lets `applicant` ask to join one. The result is a
`membership` file, which `settings` turns into ordinary settings. In a running node, `admission` admits other
nodes, and `keeper` keeps the node's files current. `exchange` describes the protocol.
`declaration` reads the identity that a deployment states in its settings, and `renaming` keeps a copied
volume out of the original cluster.
"""
