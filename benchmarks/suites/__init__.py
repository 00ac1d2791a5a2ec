"""The same small test suite in seven clients, each with its default settings.

A suite takes the bootstrap address and the number of tests. Each test creates a topic, writes ten records
with a new producer, reads them in a new group, closes both clients, and deletes the topic. Of the tests,

- every fifth commits its offsets,
- every tenth writes in a transaction,
- every twenty-fifth has two partitions, and waits until a second member has one of them.

A suite fails if a test reads other values than it wrote. The folders have the layout of `interop`'s clients.
"""
