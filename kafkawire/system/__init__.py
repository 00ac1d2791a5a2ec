"""The protocol's door to the operating system: calls that differ between Linux, macOS and Windows."""
