"""A share group's members and offsets, on the group's coordinator. Begin with `service`."""
