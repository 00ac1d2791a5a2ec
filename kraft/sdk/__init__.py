"""The names of `import kraft`, on the engine `kraft.client`. Begin with `client` and `topic`.

`kraft.client.retries` is the one policy for retries. `reading.holders` decides who may finish a record.

This code also runs in the simulation. It therefore dials through the event loop, never calls
`datetime.now()`, and never lets the order of a set decide a request.
"""
