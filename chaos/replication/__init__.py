"""Short histories of the cluster layer that have only plain writers and readers, and frequent faults."""
