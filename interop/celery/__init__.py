"""Runs Celery's and kombu's own integration tests with this broker: `make test-celery`."""
