"""The simulation of slow and hanging disks."""
