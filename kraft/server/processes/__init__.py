"""`kraft-node run --processes`: further brokers on a node's machine. Loaded only by a node that uses them."""
