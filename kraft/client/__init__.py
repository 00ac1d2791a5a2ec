"""The low-level client: producers, consumers and an admin client, built on `kafkawire` alone."""
