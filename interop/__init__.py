"""Third-party clients, run against our cluster and against Apache Kafka."""
