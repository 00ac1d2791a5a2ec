"""The size of a mirror's fetches under a quota of Apache Kafka."""

from kafkawire.fetch import FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, Received
from kraft.server.broker.mirrors.source import LARGEST_FETCH, SMALLEST_FETCH, FetchLimit

RECORDS = memoryview(bytes(LARGEST_FETCH))
RESULT = FetchResult._make(None for _ in FetchResult._fields)


def fetch(limit, room):
    """Whether a fetch of a backlog gets records, if the quota has `room` for so many bytes."""
    fits = limit.max_bytes <= room
    results = [RESULT._replace(records=Received(RECORDS[: limit.max_bytes]))] if fits else []
    limit.note(FetchResponse(0 if fits else 500, 0, 0, results, []))
    return fits


def test_most_fetches_pass_a_quota_that_other_brokers_have_nearly_used_up():
    limit = FetchLimit()
    assert sum(fetch(limit, room=100_000) for _ in range(100)) > 80


def test_fetches_grow_again_without_the_quota():
    limit = FetchLimit()
    for room, size in ((0, SMALLEST_FETCH), (LARGEST_FETCH, LARGEST_FETCH)):
        for _ in range(100):
            fetch(limit, room)
        assert limit.max_bytes == size
