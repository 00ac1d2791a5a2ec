"""A proxy between the program and the brokers, which reads Kafka's protocol.

`server` gives each instance of the program its own ports, and relays its requests. An `exchange` is one
request with its response. A fault sets a `trap`, and decides what becomes of each exchange that it catches.
"""
