"""Task queues on share groups: `Topic.queue`."""
