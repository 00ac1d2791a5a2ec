"""A broker's log directories, and the upkeep of their logs. Begin with `log_directories`."""
