"""Type aliases that several layers share."""

Buffer = bytes | bytearray | memoryview

PartitionName = tuple[str, int]
"""A topic name and a partition index."""

TopicIdPartition = tuple[bytes, int]
"""A topic id and a partition index."""
