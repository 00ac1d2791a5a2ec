"""Logins on a running node, over a socket."""

import asyncio
import gc
import weakref
from base64 import b64encode
from functools import partial
from typing import Any

import aiohttp
import pytest

from kafkawire.apis import APIS, ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.produce_client import encode_produce_request
from kafkawire.headers import encode_request_header
from kafkawire.messages import request_class
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.security.passwords import ScramLogin
from kraft.server.broker.network import login, logins
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import PASS_BUDGET, Lane, single_step
from tests.security.sasl.logins import SHA_256, SHA_512, Client, RefusedError, RunningNode, frame
from tests.waiting import until

FAILED = "audit.login_failed"


def plain_login(password: bytes) -> bytes:
    return frame(ApiKey.SASL_HANDSHAKE, 1, mechanism="PLAIN") + frame(
        ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=b"\0ann\0" + password
    )


async def test_each_mechanism_gives_a_principal_with_both_handshakes(start: Any, logged: Any) -> None:
    node = await start()
    await node.set_password(SHA_256, "a=b,c", "pä ss")
    await node.set_password(SHA_512, "zoë", "z")
    users = [("PLAIN", "ann", "a"), (SHA_256, "a=b,c", "pä ss"), (SHA_512, "zoë", "z")]
    for version in (0, 1):
        for each in users:
            client = await node.connect()
            assert (await client.call(ApiKey.API_VERSIONS, 0)).api_keys
            await client.log_in(*each, version=version)
            assert await client.is_served()
            assert client.lifetime_ms == 0
    seen = [(each["mechanism"], each["principal"]) for each in logged("audit.login")]
    assert seen == [(mechanism, f"User:{user}") for mechanism, user, _ in users] * 2


async def test_wrong_passwords_and_unknown_users_get_the_same_response(start: Any, logged: Any) -> None:
    node = await start()
    await node.set_password(SHA_256, "ann", "a")
    texts = {
        "PLAIN": "Authentication failed: Invalid username or password",
        SHA_256: "Authentication failed during authentication due to invalid credentials with SASL mechanism "
        + SHA_256,
    }
    for mechanism, text in texts.items():
        for user in ("ann", "nobody"):
            client = await node.connect()
            with pytest.raises(RefusedError) as refused:
                await client.log_in(mechanism, user, "hunter2")
            assert (refused.value.code, refused.value.message) == (ErrorCode.SASL_AUTHENTICATION_FAILED, text)
            assert await client.rest() == b""
    lines = logged(FAILED)
    assert [each["reason"][:12] for each in lines] == ["wrong passwo", "unknown user"] * 2
    assert all(each["peer"].startswith("127.0.0.1:") for each in lines)
    assert "hunter2" not in str(lines)


async def test_no_other_request_is_served_before_the_login(start: Any, logged: Any) -> None:
    node = await start()
    others = [api for api in APIS.values() if api.key not in {ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE}]
    for api in others:
        client = await node.connect()
        header = encode_request_header(api.key, api.max_version, 1, "test")
        client.writer.write(len(header).to_bytes(4) + header)
        assert await client.rest() == b""
    assert [each["reason"].split()[0] for each in logged(FAILED)] == [api.name for api in others]


def produce(value: bytes, acks: int = 0) -> bytes:
    batch = build_batch([(1, None, value)])
    partitions = [ProducePartition("t", 0, memoryview(bytearray(batch)))]
    return encode_produce_request(9, 7, ProduceRequest(None, acks, 10_000, partitions))


async def with_topic(node: RunningNode) -> Client:
    client = await node.connect("OPEN")
    topic = request_class(ApiKey.CREATE_TOPICS).CreatableTopic("t", 1, 1)
    await client.call(ApiKey.CREATE_TOPICS, 7, topics=[topic], timeout_ms=10_000)
    return client


async def end_offset(client: Client) -> int:
    topic = request_class(ApiKey.LIST_OFFSETS).ListOffsetsTopic
    asked = [topic("t", [topic.ListOffsetsPartition(partition_index=0, timestamp=-1)])]
    return (
        (await client.call(ApiKey.LIST_OFFSETS, 7, replica_id=-1, topics=asked))
        .topics[0]
        .partitions[0]
        .offset
    )


async def test_requests_behind_a_login_wait_for_its_verdict(start: Any, logged: Any) -> None:
    node = await start({"connection.failed.authentication.delay.ms": "20"})
    observer = await with_topic(node)
    refused = await node.connect()
    admitted = await node.connect()
    refused.writer.write(plain_login(b"wrong") + plain_login(b"a") + produce(b"x", 1))
    assert (await refused.response(ApiKey.SASL_HANDSHAKE, 1)).error_code == 0
    assert (
        await refused.response(ApiKey.SASL_AUTHENTICATE, 2)
    ).error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert await refused.rest() == b""
    assert len(logged(FAILED)) == 1
    # This request is longer than anything may be before a login.
    admitted.writer.write(plain_login(b"a") + produce(bytes(900_000), 1))
    assert len([await admitted.read() for _ in range(3)]) == 3
    assert await end_offset(observer) == 1


@pytest.mark.parametrize(
    "before", [b"", plain_login(b"wrong"), plain_login(b"a")[:-1]], ids=["none", "wrong", "half"]
)
async def test_the_leftovers_of_a_stranger_are_not_appended(start: Any, before: bytes) -> None:
    node = await start()
    observer = await with_topic(node)
    for leave in (lambda writer: writer.write_eof(), lambda writer: writer.transport.abort()):
        stranger = await node.connect()
        stranger.writer.write(frame(ApiKey.API_VERSIONS, 0) * 3 + before + produce(b"x") * 20)
        leave(stranger.writer)
        await stranger.rest()
    member = await node.logged_in("PLAIN", "ann", "a")
    member.writer.write(produce(b"x") * 3)
    member.writer.write_eof()
    await member.rest()
    assert await until(lambda: end_offset(observer), lambda end: end >= 3) == 3


async def test_bad_input_closes_the_connection_with_one_line(start: Any, logged: Any) -> None:
    node = await start()
    handshake = frame(ApiKey.SASL_HANDSHAKE, 1, mechanism="PLAIN")
    inputs = {
        (1 << 20).to_bytes(4) + bytes(1 << 20): "at most 524288",
        b"GET / HTTP/1.1\r\n\r\n": "at most 524288",
        b"\0\0\0\x0c\0ann\0hunter2": "malformed request",
        b"\0\0\0\0": "malformed request",
        handshake + frame(ApiKey.METADATA, 4): "Metadata before the login",
        handshake + frame(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=b"hunter2"): "malformed PLAIN",
        handshake + frame(ApiKey.SASL_AUTHENTICATE, 2, auth_bytes=b"bob\0ann\0a"): "authorization id",
    }
    for number, (data, reason) in enumerate(inputs.items(), 1):
        client = await node.connect()
        client.writer.write(data)
        await client.rest()
        assert len(logged(FAILED)) == number
        assert reason in logged(FAILED)[-1]["reason"]
    assert "hunter2" not in str(logged(FAILED))
    assert logged("connection.bad_frame") == []


async def test_handshakes_out_of_turn_get_kafkas_codes(start: Any, logged: Any) -> None:
    node = await start()
    kerberos = await (await node.connect()).handshake("GSSAPI")
    assert kerberos.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
    assert kerberos.mechanisms == ["PLAIN", SHA_256, SHA_512]
    assert logged(FAILED)[0]["reason"].startswith("GSSAPI is not enabled")
    twice = await node.connect()
    assert [(await twice.handshake("PLAIN")).error_code for _ in range(2)] == [
        0,
        ErrorCode.ILLEGAL_SASL_STATE,
    ]
    assert await twice.rest() == b""
    member = await node.logged_in("PLAIN", "ann", "a")
    assert (await member.handshake("PLAIN")).error_code == ErrorCode.ILLEGAL_SASL_STATE
    assert await member.is_served()


async def test_a_client_that_goes_on_in_mid_login_is_told_so(start: Any) -> None:
    """kafkajs and aiokafka do so after a refused token."""
    node = await start()
    first = await node.connect()
    second = await node.connect()
    for client in (first, second):
        await client.handshake("PLAIN")
    versions = await first.call(ApiKey.API_VERSIONS, 0)
    topic = request_class(ApiKey.METADATA).MetadataRequestTopic(name="orders")
    metadata = await second.call(ApiKey.METADATA, 13, topics=[topic])
    codes = {each.error_code for each in (versions, metadata, *metadata.topics)}
    assert codes == {ErrorCode.ILLEGAL_SASL_STATE}
    assert (metadata.brokers, metadata.cluster_id, metadata.topics[0].name) == ([], None, "orders")
    assert await first.rest() == await second.rest() == b""


async def test_a_stranger_cannot_leave_a_long_name_in_the_broker(start: Any, logged: Any) -> None:
    client = await (await start()).connect()
    software = {"client_software_name": "x" * 30_000, "client_software_version": "1"}
    client.writer.write(frame(ApiKey.API_VERSIONS, 3, **software) + frame(ApiKey.METADATA, 4))
    assert await client.rest() == b""
    assert "only SaslAuthenticate" in logged(FAILED)[0]["reason"]


async def test_half_a_login_ends_at_the_deadline(start: Any, logged: Any) -> None:
    node = await start({"listener.name.login.sasl.server.login.timeout.ms": "50"})
    silent = await node.connect()
    slow = await node.connect()
    slow.writer.write(plain_login(b"a")[:-1])
    await silent.rest()
    await slow.rest()
    assert [each["reason"] for each in logged(FAILED)] == ["no login within 0.05 s"] * 2


async def test_a_refusal_is_held_back(start: Any, logged: Any) -> None:
    node = await start({"connection.failed.authentication.delay.ms": "600000"})
    guess = asyncio.create_task(node.logged_in("PLAIN", "ann", "wrong"))
    await until(lambda: logged(FAILED))
    assert await (await node.logged_in("PLAIN", "ann", "a")).is_served()
    assert not guess.done()
    guess.cancel()


async def test_strangers_take_no_memory_of_members(start: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logins, "STRANGERS_MEMORY", 1_000_000)
    monkeypatch.setattr("kraft.server.broker.network.request_memory.INTERVAL", 600.0)
    node = await start({"queued.max.request.bytes": "1000000"})
    observer = await with_topic(node)
    for _ in range(8):
        (await node.connect()).writer.write((500_000).to_bytes(4) + bytes(100_000))
    member = await node.logged_in("PLAIN", "ann", "a")
    member.writer.write(produce(bytes(400_000), 1))
    await member.read()
    assert await end_offset(observer) == 1


async def test_slow_strangers_give_way_and_members_stay(
    start: Any, logged: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logins, "MAX_STRANGERS", 2)
    monkeypatch.setattr(logins, "CONTENDED_TIMEOUT", 20.0)
    node = await start()
    member = await node.logged_in("PLAIN", "ann", "a")
    strangers = []
    for _ in range(2):
        strangers.append(await node.connect())
        await strangers[-1].handshake("PLAIN")
    waiting = asyncio.create_task(node.logged_in("PLAIN", "bob", "b"))
    assert await (await node.connect("OPEN")).is_served()
    assert logged(FAILED) == []
    node.clock.ahead += logins.CONTENDED_TIMEOUT
    assert await (await waiting).is_served()
    assert await strangers[0].rest() == b""
    assert [each["reason"] for each in logged(FAILED)] == [
        "the login is too slow while other clients are waiting"
    ]
    await strangers[1].exchange(b"\0ann\0a")
    assert await member.is_served()


@pytest.mark.parametrize("is_stalling", [False, True])
async def test_the_time_that_the_broker_takes_does_not_count_against_a_login(
    start: Any, logged: Any, monkeypatch: pytest.MonkeyPatch, is_stalling: bool
) -> None:
    monkeypatch.setattr(logins, "MAX_STRANGERS", 2)
    monkeypatch.setattr(logins, "CONTENDED_TIMEOUT", 20.0)
    node = await start()
    steps = asyncio.Queue[Any]()
    first = await node.connect()
    for _ in range(login.STEPS_OF_LOGIN * is_stalling):
        await first.call(ApiKey.API_VERSIONS, 0)
    with monkeypatch.context() as busy:
        busy.setattr(login, "single_step", lambda step, _: steps.put_nowait(step) or True)
        shaking = asyncio.create_task(first.handshake("PLAIN"))
        step = await steps.get()
    silent = await node.connect()
    await silent.handshake("PLAIN")
    node.clock.ahead += logins.CONTENDED_TIMEOUT
    assert await (await node.logged_in("PLAIN", "bob", "b")).is_served()
    step()
    await asyncio.gather(shaking, return_exceptions=True)
    served, displaced = (silent, first) if is_stalling else (first, silent)
    assert await displaced.rest() == b""
    await served.exchange(b"\0ann\0a")
    assert await served.is_served()
    assert len(logged(FAILED)) == 1


async def test_the_buffers_of_a_closed_stranger_need_no_garbage_collector(
    start: Any, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    node = await start()
    connections = weakref.WeakSet()
    opened = login.Login.opened
    monkeypatch.setattr(login.Login, "opened", lambda gate, each: (connections.add(each), opened(gate, each)))
    gc.disable()
    request.addfinalizer(gc.enable)
    stranger = await node.connect()
    await stranger.handshake("PLAIN")
    assert len(connections) == 1
    stranger.writer.write(b"\x7f\xff\xff\xff")
    assert await stranger.rest() == b""
    assert await (await node.connect("OPEN")).is_served()
    assert not connections


async def test_a_removed_user_is_disconnected_but_a_new_password_is_not(start: Any, logged: Any) -> None:
    node = await start()
    for mechanism in (SHA_256, SHA_512):
        await node.set_password(mechanism, "joe", "j")
    removed, kept = [await node.logged_in(mechanism, "joe", "j") for mechanism in (SHA_256, SHA_512)]
    late = await node.connect()
    await late.handshake(SHA_256)

    async def exchange(message: bytes) -> bytes:
        if message.startswith(b"c="):
            await node.set_password(SHA_256, "joe", None)
        return await late.exchange(message)

    with pytest.raises(RefusedError):
        await ScramLogin(SHA_256, "joe", "j").authenticate(exchange)
    assert await removed.rest() == b""
    assert logged(FAILED)[0]["reason"] == "the credential of the session has been removed"
    await node.set_password(SHA_512, "joe", "new")
    assert await kept.is_served()


async def test_a_repeated_login_keeps_principal_and_mechanism(start: Any, logged: Any) -> None:
    node = await start({"listener.name.login.plain.connections.max.reauth.ms": "600000"})
    await node.set_password(SHA_256, "ann", "a")
    assert (await node.logged_in(SHA_256, "ann", "a")).lifetime_ms == 0
    same, other_user, other_mechanism = [await node.logged_in("PLAIN", "ann", "a") for _ in range(3)]
    for _ in range(2):
        node.clock.ahead += login.MIN_REAUTHENTICATION_GAP
        await same.log_in("PLAIN", "ann", "a")
        assert (same.lifetime_ms, await same.is_served()) == (600_000, True)
    with pytest.raises(RefusedError, match="Cannot change principals"):
        await other_user.log_in("PLAIN", "bob", "b")
    await other_mechanism.handshake(SHA_256)
    assert [await other_user.rest(), await other_mechanism.rest()] == [b"", b""]
    assert len(logged(FAILED)) == 2

    headers = {"Authorization": f"Basic {b64encode(b'ann:a').decode()}"}
    async with aiohttp.request(
        "GET", f"http://{node.config.network.node_listener}/metrics", headers=headers
    ) as got:
        lines = (await got.text()).splitlines()
    counts = {line.partition("{")[0]: float(line.split()[-1]) for line in lines if 'listener="LOGIN"' in line}
    names = ("successful_authentication", "successful_reauthentication", "failed_reauthentication")
    assert [counts[f"kafka_server_socket_server_metrics_{name}_total"] for name in names] == [4, 2, 2]


async def test_an_expired_session_may_only_log_in_again(start: Any, logged: Any) -> None:
    node = await start({"connections.max.reauth.ms": "30"})
    idle, busy = [await node.logged_in("PLAIN", "ann", "a") for _ in range(2)]
    await until(busy.is_served, lambda is_served: not is_served)
    await idle.log_in("PLAIN", "ann", "a")
    assert [each["reason"][:23] for each in logged(FAILED)] == ["the session has expired"]


async def test_the_users_of_plain_cannot_be_stored_or_seen(start: Any) -> None:
    client = await (await start()).connect("OPEN")
    key = "listener.name.login.plain.sasl.jaas.config"
    alter = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS).AlterConfigsResource
    change = alter(4, "1", [alter.AlterableConfig(key, 0, "PlainLoginModule required user_eve=e;")])
    (result,) = (await client.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=[change])).responses
    assert "dynamically" in result.error_message
    broker = request_class(ApiKey.DESCRIBE_CONFIGS).DescribeConfigsResource(4, "1", None)
    described = await client.call(ApiKey.DESCRIBE_CONFIGS, 4, resources=[broker], include_synonyms=True)
    assert SHA_256 in str(described)
    assert "user_ann" not in str(described)


async def test_all_logins_share_one_turn_of_a_pass() -> None:
    order: list[object] = []
    queue = Lane(WorkClass.RESPONSES, lambda: len(order) * PASS_BUDGET * 0.3)
    done = asyncio.Event()
    for number in range(6):
        queue.run_later(partial(single_step, partial(order.append, number)))
    queue.call(done.set)
    asyncio.get_running_loop().call_soon(order.append, "another client")
    await done.wait()
    assert order == [0, 1, 2, 3, "another client", 4, 5]
