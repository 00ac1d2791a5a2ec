"""confluent-kafka, step by step."""

from interop.confluent_kafka import shares
from interop.confluent_kafka.client import ConfluentKafka
from interop.shared.reporting import print_lacking
from interop.shared.walk import main

if __name__ == "__main__":
    main(ConfluentKafka, shares.STEPS)
    print_lacking(shares.LACKING)
