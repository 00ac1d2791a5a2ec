"""Reading: `Topic.read` and `Client.read`, on the consumers of `kraft.client`."""
