"""A node's door to the operating system: its disks, descriptors, threads, memory and clocks."""
