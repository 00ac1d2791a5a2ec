"""Runs the cases of a secured run with kafka-python."""

import logging
import re
from contextlib import closing, suppress
from logging.handlers import BufferingHandler
from typing import Any

import kafka
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError
from kafka.net.sasl.oauth import AbstractTokenProvider

from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import TIMEOUT, Unexpected, expect

_REFUSAL = re.compile("socket disconnected|certificate|alert|authentication(?! timed out)", re.IGNORECASE)
"""A login that the short timeouts of `_admin` cut off is no refusal."""


class _Token(AbstractTokenProvider):  # type: ignore[misc]
    def __init__(self, token: str) -> None:
        self._token = token

    def token(self) -> str:
        return self._token


def _settings(case: Case) -> dict[str, Any]:
    settings = {
        "bootstrap_servers": case.bootstrap,
        "security_protocol": case.protocol,
        "ssl_cafile": case.ca,
        "ssl_certfile": case.certificate,
        "ssl_keyfile": case.key,
        "sasl_mechanism": case.mechanism,
        "sasl_plain_username": case.username,
        "sasl_plain_password": case.password,
        "sasl_oauth_token_provider": case.token and _Token(case.token),
    }
    return {key: value for key, value in settings.items() if value}


def _admin(case: Case) -> KafkaAdminClient:
    """The library retries a refused connection until a timeout. Only its log shows the refusal."""
    log = BufferingHandler(1000)
    logging.getLogger("kafka").handlers = [log]
    for seconds in (0.5, 3):
        with suppress(KafkaError):
            return KafkaAdminClient(**_settings(case), bootstrap_timeout_ms=seconds * 1000)
        if refusals := [text for each in log.buffer if _REFUSAL.search(text := each.getMessage())]:
            raise Unexpected(" ".join(refusals))
    return KafkaAdminClient(**_settings(case))


def _metadata(case: Case) -> None:
    with closing(_admin(case)) as admin:
        expect("partitions", len(admin.describe_topics([case.topic])[0]["partitions"]), 1)


def _produce(case: Case) -> None:
    with closing(KafkaProducer(**_settings(case))) as producer:
        producer.send(case.topic, case.value.encode()).get(TIMEOUT)


def _consume(case: Case) -> None:
    reading = {"group_id": case.group, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 10}
    with closing(
        KafkaConsumer(case.topic, **_settings(case), **reading, consumer_timeout_ms=TIMEOUT * 1000)
    ) as consumer:
        expect("value", next(consumer).value, case.value.encode())
        consumer.commit()


if __name__ == "__main__":
    actions = {"metadata": _metadata, "produce": _produce, "consume": _consume}
    walk_cases(("kafka-python", kafka.__version__), actions, lambda error: getattr(error, "errno", None))
