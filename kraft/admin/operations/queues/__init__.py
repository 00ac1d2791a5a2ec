"""Task queues, which are share groups: their figures, settings and dead letters."""
