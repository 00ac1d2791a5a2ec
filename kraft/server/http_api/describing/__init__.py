"""The REST Proxy's routes that describe topics, partitions and brokers."""
