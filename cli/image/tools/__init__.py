"""The everyday tools of Kafka's images, on top of `kraft.admin`.

Each module has `main(arguments)`, with the flags, the output and the exit status of Kafka 4.4. `frame` has
what they share. A flag that is not implemented fails, and names the `kraft` command to use.
"""
