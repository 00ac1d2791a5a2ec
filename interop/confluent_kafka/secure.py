"""Runs the cases of a secured run with confluent-kafka."""

import contextlib
import time
from typing import Any

import confluent_kafka
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from interop.confluent_kafka.connections import code
from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import TIMEOUT, Deadline, Unexpected, expect


def _settings(case: Case) -> dict[str, Any]:
    token = {"oauth_cb": lambda _: (case.token, time.time() + 3600)} if case.token else {}
    return {**case.librdkafka(), **token, "log_level": 0, "fetch.wait.max.ms": 10}


def _metadata(case: Case) -> None:
    """The library retries a refused login, and tells the reason to a callback."""
    errors: list[KafkaError] = []
    producer = Producer({**_settings(case), "error_cb": errors.append})
    deadline = Deadline()
    while deadline.left("metadata"):
        producer.poll(0)
        if errors:
            raise Unexpected(errors[0].str())
        with contextlib.suppress(KafkaException):
            expect("partitions", len(producer.list_topics(case.topic, 0.1).topics[case.topic].partitions), 1)
            return


def _produce(case: Case) -> None:
    results: list[KafkaError | None] = []
    producer = Producer(_settings(case))
    producer.produce(case.topic, case.value, on_delivery=lambda error, _: results.append(error))
    producer.flush(TIMEOUT)
    if results and results[0] is not None:
        raise KafkaException(results[0])
    expect("deliveries", results, [None])


def _consume(case: Case) -> None:
    consumer = Consumer({**_settings(case), "group.id": case.group, "auto.offset.reset": "earliest"})
    with contextlib.closing(consumer):
        consumer.subscribe([case.topic])
        message = consumer.poll(TIMEOUT)
        expect("value", message and message.value(), case.value.encode())
        consumer.commit(asynchronous=False)


if __name__ == "__main__":
    actions = {"metadata": _metadata, "produce": _produce, "consume": _consume}
    walk_cases(("confluent-kafka", confluent_kafka.__version__), actions, code)
