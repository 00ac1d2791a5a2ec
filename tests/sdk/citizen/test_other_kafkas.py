"""The client behind a gateway that behaves like managed services, tiered storage and other brokers."""

import asyncio
import logging
import socket
from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.list_groups import ListGroupsRequest, ListGroupsResponse
from kraft.admin.operations.requests import ask_broker
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import list_offsets
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import LATEST, Consumer, ConsumerOptions
from kraft.client.consuming.offset_lookup import OffsetLookup
from kraft.client.retries import RetryPolicy
from tests.sdk.citizen.gateway import Gateway
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

FUTURE_CODE = 140


async def read(topic: kraft.Topic, count: int = 3, **options) -> list[int]:
    async with asyncio.timeout(PATIENCE), topic.read(**options) as records:
        return [(await anext(records)).value for _ in range(count)]


@pytest.mark.parametrize("code", [ErrorCode.UNKNOWN_SERVER_ERROR, FUTURE_CODE])
@pytest.mark.parametrize("key", [ApiKey.FETCH, ApiKey.LIST_OFFSETS])
async def test_a_read_is_repeated_after_an_unknown_error(gateway, numbers, logged, key, code) -> None:
    gateway.fail(key, code, times=2)
    assert await read(numbers) == [0, 1, 2]
    assert key not in gateway.edits
    (warning,) = logged("retries", logging.WARNING)
    assert f"{numbers.name}-0" in warning
    assert ("code 140" if code == FUTURE_CODE else "UNKNOWN_SERVER_ERROR") in warning


async def test_a_lasting_error_is_retried_with_pauses(gateway: Gateway, numbers) -> None:
    gateway.fail(ApiKey.FETCH, FUTURE_CODE, times=10)
    assert await read(numbers) == [0, 1, 2]
    times = [at for key, at in gateway.requests if key is ApiKey.FETCH]
    assert times[10] - times[0] > 0.2


async def test_a_command_repeats_a_failed_search_by_time(gateway: Gateway, numbers) -> None:
    async with Target(gateway.address, timeout=PATIENCE) as target:
        await target.cluster.refresh([numbers.name])
        gateway.fail(ApiKey.LIST_OFFSETS, ErrorCode.UNKNOWN_SERVER_ERROR)
        found = await list_offsets(target, [target.cluster.topics[numbers.name]], 1)
    assert found.complete() == {(numbers.name, 0): 0}


async def test_an_unknown_error_fails_one_send(gateway: Gateway, numbers) -> None:
    gateway.fail(ApiKey.PRODUCE, FUTURE_CODE)
    with pytest.raises(kraft.OutcomeUnknownError, match="unknown error code 140"):
        await numbers.send(3)
    assert (await numbers.send(4)).offset == 4


@pytest.mark.parametrize(
    "key", [ApiKey.FIND_COORDINATOR, ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.OFFSET_COMMIT]
)
async def test_an_unknown_error_of_a_coordinator_is_a_kafka_error(gateway, numbers, name, key) -> None:
    gateway.fail(key, FUTURE_CODE, times=1000)
    with pytest.raises(kraft.KafkaError) as raised:
        await read(numbers, group=name)
    assert raised.value.code is ErrorCode.UNKNOWN_SERVER_ERROR


async def test_slow_reads_get_more_time(gateway: Gateway, numbers) -> None:
    partition = kraft.TopicPartition(numbers.name, 0)
    gateway.delays = dict.fromkeys((ApiKey.FETCH, ApiKey.LIST_OFFSETS), 0.3)
    options = ConsumerOptions(max_wait=0.01, stall=0.1)
    async with ClusterClient(gateway.address) as cluster, Consumer(cluster, options) as consumer:
        async with asyncio.timeout(PATIENCE):
            assert await consumer.offsets([partition], LATEST) == {partition: 3}
        consumer.assign({partition: 0})
        (fetched,) = await consumer.poll(PATIENCE)
    assert len(fetched.records) == 3


async def test_a_slow_search_by_time_is_sent_once(gateway: Gateway, numbers) -> None:
    partition = kraft.TopicPartition(numbers.name, 0)
    gateway.delays[ApiKey.LIST_OFFSETS] = 0.2
    async with ClusterClient(gateway.address) as cluster, asyncio.timeout(PATIENCE):
        found = await OffsetLookup(cluster, 0.01).by_time([partition], 1)
    assert (found[partition].offset, gateway.count(ApiKey.LIST_OFFSETS)) == (0, 1)


async def test_a_dropped_connection_fails_no_call(gateway: Gateway, k, numbers) -> None:
    gateway.forget_connections()
    assert numbers.name in await k.topics()
    gateway.forget_connections()
    assert await read(numbers) == [0, 1, 2]
    async with Target(gateway.address, timeout=PATIENCE) as target:
        (broker,) = target.cluster.brokers
        for _ in range(2):
            listed = await ask_broker(
                target, broker, ApiKey.LIST_GROUPS, ListGroupsRequest(), ListGroupsResponse
            )
            assert not listed.error_code
            gateway.forget_connections()


async def test_connections_send_keep_alive_probes(k) -> None:
    cluster = k.runtime.cluster
    connection = await cluster.connection(next(iter(cluster.brokers)))
    opened = connection._transport.get_extra_info("socket")
    assert opened.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


async def test_a_request_to_bootstrap_again_is_followed(gateway: Gateway, k, numbers) -> None:
    dials = gateway.dials

    def refuse_old_connections(response) -> None:
        if gateway.dials == dials:
            response.error_code = ErrorCode.REBOOTSTRAP_REQUIRED
            response.brokers = []
            response.topics = []

    gateway.edits[ApiKey.METADATA] = refuse_old_connections
    assert numbers.name in await k.topics()
    assert (await numbers.send(3)).offset == 3


async def test_metadata_without_brokers_are_no_empty_cluster(gateway: Gateway, k, numbers) -> None:
    def empty(response) -> None:
        response.brokers = []
        response.topics = []

    gateway.edits[ApiKey.METADATA] = empty
    with pytest.raises(kraft.UnreachableError, match="lists no broker"):
        await k.topics()
    assert (await numbers.send(3)).offset == 3


@pytest.mark.parametrize("group", [None, "classic"])
async def test_older_versions_serve_a_recreated_topic(gateway: Gateway, name: str, group) -> None:
    gateway.newest = {
        ApiKey.METADATA: 7,
        ApiKey.PRODUCE: 7,
        ApiKey.FETCH: 11,
        ApiKey.LIST_OFFSETS: 4,
        ApiKey.FIND_COORDINATOR: 3,
        ApiKey.OFFSET_FETCH: 7,
        ApiKey.OFFSET_COMMIT: 8,
    }

    def after_two_elections(response) -> None:
        for partition in (each for topic in response.topics for each in topic.partitions):
            partition.leader_epoch += 2

    async with kraft.connect(gateway.address) as k, kraft.connect(gateway.address) as other:
        topic = other.topic(name, value=int)
        await topic.create(partitions=1)
        await topic.send(7)
        gateway.edits[ApiKey.METADATA] = after_two_elections
        await k.topic(name).partitions()
        del gateway.edits[ApiKey.METADATA]  # the epoch starts at 0 again
        options = {} if group is None else {"group": name, "group_protocol": group}
        assert await read(k.topic(name, value=int), 1, **options) == [7]


@pytest.mark.parametrize("protocol", [None, "classic", "consumer"])
@pytest.mark.parametrize("is_late", [False, True])
async def test_a_denied_topic_is_not_awaited(gateway: Gateway, k, name: str, protocol, is_late) -> None:
    def deny(response) -> None:
        for topic in response.topics:
            topic.error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED

    options = {} if protocol is None else {"group": name, "group_protocol": protocol}
    if not is_late:
        gateway.edits[ApiKey.METADATA] = deny
    with pytest.raises(kraft.SecurityError, match=f"{name}.*ACL"):  # noqa: PT012
        async with asyncio.timeout(PATIENCE), k.read(name, wait_for_topics=True, **options) as records:
            gateway.edits[ApiKey.METADATA] = deny
            await anext(records)


@pytest.mark.parametrize("key", [ApiKey.PRODUCE, ApiKey.FETCH])
async def test_no_records_are_requested_during_a_throttle(gateway: Gateway, numbers, key) -> None:
    """This gateway states a throttle time without muting the connection, so only the client can wait."""
    gateway.requests.clear()
    gateway.responses.clear()
    gateway.edits[key] = lambda response: setattr(response, "throttle_time_ms", 200)
    async with asyncio.timeout(PATIENCE), numbers.read() as records:
        await records.seek_time(datetime.now(UTC).replace(year=2000))
        for value in range(3):
            await numbers.send(value)
        while gateway.count(key) < 3:
            await records.poll(0.05)
    asked, answered = (
        [at for each, at in log if each is key] for log in (gateway.requests, gateway.responses)
    )
    assert min(later - earlier for earlier, later in zip(answered, asked[1:], strict=False)) > 0.19


async def test_reconnects_follow_their_setting(gateway: Gateway, name: str) -> None:
    now = asyncio.get_running_loop().time
    async with kraft.connect({"bootstrap.servers": gateway.address, "reconnect.backoff.ms": 300}) as k:
        topic = k.topic(name, value=int)
        await topic.create(partitions=8)
        await topic.send(0)
        gateway.go_down()
        dials = gateway.dials
        began = now()
        sending = asyncio.gather(*(topic.send(1, partition=each) for each in range(8)))
        await until(lambda: gateway.dials >= dials + 3)
        assert gateway.dials - dials <= 1 + (now() - began) / 0.29
        gateway.is_down = False
        await sending


async def test_an_attempt_that_reaches_no_broker_fetches_no_token(gateway: Gateway) -> None:
    calls: list[None] = []
    gateway.go_down()
    with pytest.raises(kraft.UnreachableError):
        await kraft.connect(
            gateway.address,
            security_protocol="SASL_PLAINTEXT",
            sasl_oauth_token_provider=lambda: calls.append(None) or "token",
        )
    assert not calls


async def test_an_unknown_error_of_a_commit_is_no_abort(gateway: Gateway, k, numbers) -> None:
    gateway.fail(ApiKey.END_TXN, FUTURE_CODE)
    with pytest.raises(kraft.OutcomeUnknownError, match="committed entirely or not at all"):
        async with k.transaction() as tx:
            await tx.send(numbers, 3)
    assert await read(numbers, 4, isolation_level="read_committed") == [0, 1, 2, 3]


@pytest.mark.parametrize("key", [ApiKey.PRODUCE, ApiKey.END_TXN])
async def test_a_long_backoff_delays_no_transaction(gateway: Gateway, k, numbers, key: ApiKey) -> None:
    async with k.transaction() as tx:  # finds the coordinator, with the usual pauses
        await tx.send(numbers, 3)
    cluster = k.runtime.cluster
    cluster.options = replace(cluster.options, retry=RetryPolicy(3600, 3600, 3600))
    gateway.fail(key, ErrorCode.CONCURRENT_TRANSACTIONS)
    async with asyncio.timeout(20), k.transaction() as tx:
        await tx.send(numbers, 4)
    assert key not in gateway.edits


async def test_a_failed_commit_of_a_processor_follows_the_backoff(gateway, k, numbers, name) -> None:
    output = k.topic(f"{name}-output", value=int)
    await output.create(partitions=1)
    cluster = k.runtime.cluster
    cluster.options = replace(cluster.options, retry=RetryPolicy(0.6, 0.6, 0.6))
    gateway.fail(ApiKey.PRODUCE, ErrorCode.TRANSACTION_ABORTABLE)
    gateway.requests.clear()
    async for tx in numbers.process(group=name, until_end=True):
        await tx.send(output, 1)
    times = [at for key, at in gateway.requests if key is ApiKey.PRODUCE]
    assert times[-1] - times[0] > 0.59
    assert await read(output) == [1, 1, 1]  # waits for the markers, which follow the commit
    assert await output.values() == [1, 1, 1]
