"""One partition's log in Kafka's format, without an event loop. Begin with `log`.

`recovery` opens logs after any stop, verifies checksums, and repairs segments from other replicas.
`compaction` rewrites closed segments. Offsets never change, and each segment keeps its last batch, so
recovery notices a missing end. `disk` is the port to files.
"""
