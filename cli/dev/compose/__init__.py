"""`kraft-node dev --compose`: plans the nodes that stand in for the Kafka services of a Compose file.

`file` reads the services by Compose's rules, and knows nothing of Kafka. `kinds` tells which of them are
brokers, and `scripts` what their commands declare. `nodes` reads a broker's settings as the container image
does, with the help of `images` and `paths`. `clusters` finds the nodes that belong together, and `listeners`
and `http_services` move their ports to this machine. `planning` puts all this together, and `omissions` names
the rest. No command of a file is run.

What was not understood gets no default: `unread` finds such parts, and `closing` keeps the listeners and the
clusters closed that cannot be served as the file says.
"""
