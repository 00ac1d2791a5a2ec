"""The registry client and the serializers of confluent-kafka."""
