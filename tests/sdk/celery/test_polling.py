"""`basic_get` on a shared queue."""

import uuid

import pytest
from kombu import Connection

import kraft.celery  # noqa: F401

pytestmark = pytest.mark.cluster


def test_each_call_takes_one_message_or_finds_none(kraft_bootstrap: str) -> None:
    url = f"kraft://{kraft_bootstrap}/n{uuid.uuid4().hex}"
    options = {"backoff": 0}
    with Connection(url, transport_options=options) as one, one.clone() as other:
        queue = one.SimpleQueue("jobs")
        rival = other.SimpleQueue("jobs")
        for _ in range(2):
            with pytest.raises(queue.Empty):
                queue.get_nowait()
            for body, priority in (("last", 9), ("first", 0), ("second", 0)):
                queue.put(body, priority=priority)
            first = queue.get_nowait()
            second = rival.get_nowait()
            assert (first.payload, second.payload) == ("first", "second")
            second.ack()
            first.requeue()
            for body in ("first", "last"):
                message = queue.get_nowait()
                assert (message.payload, message.delivery_info["redelivered"]) == (body, body == "first")
                message.ack()
