"""The log's door to the operating system: calls that differ between Linux, macOS and Windows.

Windows' rules for the names of open files need threads, and are in `kraft.server.system.windows_storage`.
"""
