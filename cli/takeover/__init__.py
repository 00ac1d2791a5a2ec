"""`kraft-node takeover`: the dry run of a takeover from Apache Kafka, and the two ways to end it."""
