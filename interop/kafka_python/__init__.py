"""kafka-python: the oldest pure-Python Kafka client."""
