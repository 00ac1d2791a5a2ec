"""A broker's place in its cluster: the links to controllers and brokers, registration and heartbeats."""
