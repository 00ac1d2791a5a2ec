"""Which quota applies, how long a client waits, and where responses say so."""

import logging
import random

import msgspec
import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.frequent.client_messages import decode_client_response, throttle_ms_of
from kafkawire.frequent.endpoints import NodeEndpoint
from kafkawire.messages import decode_response, encode_response, response_class
from kafkawire.produce import ProduceResult, encode_produce_response
from kafkawire.throttle_time import has_throttle_time, with_throttle_time
from kraft.server.broker.quotas import report
from kraft.server.security.hindered_clients import HinderedClients
from metadata.image import quota_entity
from metadata.quotas import buckets
from metadata.quotas.buckets import DEFAULT_WINDOWS, Buckets, RateBucket, TokenBucket, Windows, milliseconds
from metadata.quotas.rules import AddressLimits, QuotaKind, client_limits
from metadata.records import QuotaEntityPart

BYTES = QuotaKind.PRODUCE


def entity(**names: str | None):
    return quota_entity(QuotaEntityPart(kind.replace("_", "-"), name) for kind, name in names.items())


BOTH = ("client-id", "app", "user", "alice")
SAME_USER = ("user", "alice")
SAME_ID = ("client-id", "app")
PRECEDENCE = [
    (entity(user="alice", client_id="app"), BOTH),
    (entity(user="alice", client_id=None), BOTH),
    (entity(user="alice"), SAME_USER),
    (entity(user=None, client_id="app"), BOTH),
    (entity(user=None, client_id=None), BOTH),
    (entity(user=None), SAME_USER),
    (entity(client_id="app"), SAME_ID),
    (entity(client_id=None), SAME_ID),
]


@pytest.mark.parametrize("first", range(len(PRECEDENCE)))
def test_the_most_specific_entity_applies_and_names_who_shares_the_rate(first: int) -> None:
    stored = {each: {BYTES.value: 1.0 + rank} for rank, (each, _) in enumerate(PRECEDENCE) if rank >= first}
    stored[entity(user="bob")] = {BYTES.value: 99.0}
    stored[entity(client_id="other")] = {BYTES.value: 99.0}
    assert client_limits(stored, "alice", "app") == {BYTES: (1.0 + first, *PRECEDENCE[first])}


def test_each_key_has_its_own_entity() -> None:
    stored = {entity(user="alice"): {BYTES.value: 1.0}, entity(client_id=None): {"request_percentage": 2.0}}
    limits = client_limits(stored, "alice", "")
    assert {kind: each.rate for kind, each in limits.items()} == {BYTES: 1.0, QuotaKind.REQUEST: 2.0}


def test_a_user_and_a_client_id_of_one_name_share_nothing() -> None:
    stored = {entity(user="x"): {BYTES.value: 1.0}, entity(client_id="x"): {BYTES.value: 1.0}}
    assert client_limits(stored, "x", "a")[BYTES].bucket != client_limits(stored, "b", "x")[BYTES].bucket


def test_long_client_ids_have_short_buckets_of_their_own() -> None:
    stored = {entity(client_id=None): {BYTES.value: 1.0}}
    one, other = (client_limits(stored, "a", "x" * 30_000 + end)[BYTES].bucket for end in "12")
    assert one != other
    assert len(one[1]) < 200


def test_an_address_is_found_in_any_spelling() -> None:
    rates = {"0:0:0:0:0:0:0:1": 1.0, "192.0.2.1": 2.0, "fe80::1": 3.0, None: 4.0}
    limits = AddressLimits({entity(ip=ip): {"connection_creation_rate": rate} for ip, rate in rates.items()})
    found = [limits.of(each) for each in ("::1", "::ffff:192.0.2.1", "fe80::1%lo", "192.0.2.2", "192.0.2.3")]
    assert [each.rate for each in found] == [1.0, 2.0, 3.0, 4.0, 4.0]
    assert len({each.bucket for each in found}) == 5
    assert AddressLimits({}).of("::1") is None


def test_the_wait_is_that_of_kafka() -> None:
    """The figures of Kafka's ClientQuotaManagerTest: 400 a second under a quota of 500, then a spike."""
    bucket = RateBucket(DEFAULT_WINDOWS)
    for second in range(10):
        bucket.record(400, 500, second)
        assert bucket.wait(500, second) < 0
    bucket.record(2300, 500, 10.5)
    assert milliseconds(bucket.wait(500, 10.5)) == 2100


def test_the_longest_wait_fits_the_field() -> None:
    assert [milliseconds(each) for each in (-1.0, 1e12, float("inf"))] == [0, 2**31 - 1, 2**31 - 1]


@pytest.mark.parametrize("windows", [DEFAULT_WINDOWS, Windows(1, 1), Windows(2, 5)])
@pytest.mark.parametrize(("size", "connections"), [(100, 1), (3000, 5), (100_000, 1), (100_000, 8)])
def test_clients_that_wait_get_their_rate(windows: Windows, size: int, connections: int) -> None:
    rate = 1000
    end = 300 * size * connections / 1000 + 1000
    chance = random.Random(1)
    bucket = RateBucket(windows)
    total = 0
    due = [chance.uniform(0, 100) for _ in range(connections)]
    while (now := min(due)) < end:
        bucket.record(size, rate, now)
        total += size
        due[due.index(now)] = now + max(0.001, bucket.wait(rate, now))
    assert 0.85 * rate < total / end < 1.03 * rate


def test_a_connection_for_each_request_gains_only_a_few_requests() -> None:
    bucket = RateBucket(DEFAULT_WINDOWS)
    now = 0.0
    total = 0
    while now < 1000:
        now += max(0.001, bucket.wait_to_start(1000, now))
        bucket.record(5000, 1000, now)
        total += 5000
    assert 1_000_000 < total < 1_000_000 + 11_000 + (RateBucket.EARLY_STARTS + 2) * 5000


def test_a_token_bucket_is_overdrawn_and_refills_up_to_its_burst() -> None:
    """The example of KIP-599."""
    bucket = TokenBucket(Windows(100, 1))
    bucket.record(560, 5, 1000)
    assert [bucket.wait(5, now) for now in (1000, 1012, 5000)] == [12, 0, -100]


def test_the_least_recently_used_bucket_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(buckets, "MAX_BUCKETS", 10)
    tracked = Buckets(RateBucket, DEFAULT_WINDOWS)
    busy = tracked["busy"]
    for number in range(100):
        assert tracked[number] is not tracked["busy"] is busy
    assert len(tracked) == 10


def test_a_bucket_is_forgotten_an_hour_after_its_debt_is_paid() -> None:
    tracked = Buckets(RateBucket, DEFAULT_WINDOWS)
    tracked["modest"].record(10, 10, 1000)
    tracked["overdrawn"].record(50_000, 10, 1000)
    sizes = []
    for now in (4600, 4601, 9599, 9600):
        tracked.forget_idle(now)
        sizes.append(len(tracked))
    assert sizes == [2, 1, 1, 0]


def test_lines_and_labels_are_bounded(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    stored = {entity(user=str(each)): {BYTES.value: 1.0} for each in range(1000)}
    stored[entity(client_id=None)] = {BYTES.value: 1.0}
    throttling = report.ThrottleReport(HinderedClients(float))

    def lines_for(clients: list[tuple[str, str]], now: float) -> int:
        caplog.clear()
        for client in clients:
            throttling.note(
                BYTES, client_limits(stored, *client)[BYTES], 1.0, report.ThrottledClient("h:1", "h"), now
            )
        return len(caplog.records)

    assert lines_for([("1", "a")] * 10, 0) == 1
    assert lines_for([("x", str(each)) for each in range(1000)], 1) == report.LINES_OF_A_QUOTA
    assert lines_for([(str(each), "a") for each in range(1000)], report.PERIOD) == report.LINES_OF_ALL_QUOTAS
    assert len(throttling.counts) == report.MAX_COUNTED_QUOTAS + len(QuotaKind)
    assert sum(each.times for each in throttling.counts.values()) == 2010
    caplog.clear()
    report.name_stored_quotas(stored)
    (line,) = caplog.records
    assert line.kraft_fields["entities"] == 1001
    assert len(line.kraft_fields["quotas"]) < 1000


@pytest.mark.parametrize("key", APIS, ids=lambda key: APIS[key].name)
def test_each_response_with_the_field_takes_a_throttle_time(key: int) -> None:
    for version in range(APIS[key].min_version, APIS[key].max_version + 1):
        if not has_throttle_time(key, version):
            continue
        zeros = decode_response(key, version, _empty_payload(key, version))
        frame = encode_response(key, version, 7, zeros)
        zeros.throttle_time_ms = 70_000
        (stamped,) = with_throttle_time(key, version, [frame], 70_000)
        assert stamped == encode_response(key, version, 7, zeros)
        payload = memoryview(stamped)[4:]
        if key != ApiKey.API_VERSIONS:
            decoded = decode_client_response(key, version, payload)
            assert throttle_ms_of(key, version, payload, decoded) == 70_000


def _empty_payload(key: int, version: int) -> bytes:
    """A response whose required fields are zero or empty."""

    def empty(hint: object) -> object:
        text = str(hint)
        return [] if "list[" in text else "" if "str" in text else b"" if "bytes" in text else 0

    make = response_class(key)
    required = {each.name: empty(each.type) for each in msgspec.structs.fields(make) if each.required}
    return encode_response(key, version, 7, make(**required))[4:]


def test_a_produce_response_keeps_its_leaders_behind_the_throttle_time() -> None:
    results = [ProduceResult("t", 0, 6, -1, -1, -1, None, (2, 5))]
    leaders = [NodeEndpoint(2, "b", 9092, None)]
    frame = encode_produce_response(12, 7, results, 0, leaders)
    expected = encode_produce_response(12, 7, results, 250, leaders)
    assert with_throttle_time(ApiKey.PRODUCE, 12, [frame], 250) == [expected]
