"""Each fault of the test kit has its effect, and healing ends the effect."""

import asyncio
import socket
import struct
import time
from datetime import timedelta

import pytest

import kraft
from kraft.client.admin import Admin
from kraft.testing import Cluster, ClusterError, ClusterNode

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("kit")]
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)


def asked(kafka: Cluster, broker: ClusterNode) -> socket.socket:
    """A client's connection, on which one request was sent."""
    host, port = kafka.bootstrap_servers.split(",")[broker.node_id - 1].split(":")
    connection = socket.create_connection((host, int(port)), timeout=60)
    connection.sendall(API_VERSIONS)
    return connection


def assert_silent(connection: socket.socket) -> None:
    connection.settimeout(0.1)
    with pytest.raises(TimeoutError):
        connection.recv(1)
    connection.settimeout(60)


@pytest.mark.parametrize(
    "fault", ["kill", *(pytest.param(each, marks=pytest.mark.long) for each in ("stop", "pause", "cut"))]
)
async def test_records_survive_a_fault_of_the_leader(kafka: Cluster, admin: Admin, fault: str) -> None:
    topic = await kafka.topic(replicas=3)
    async with kraft.connect(kafka.bootstrap_servers) as k:
        await k.topic(topic).send(b"before")
        leader = kafka.leader(topic)
        getattr(leader, fault)()
        assert kafka.leader(topic) is not leader
        assert (await k.topic(topic).send(b"after")).offset == 1
    kafka.heal()
    assert sorted((await admin.topic(topic)).partitions[0].isr) == [1, 2, 3]


@pytest.mark.linux
async def test_a_full_disk_stops_the_leader_at_its_next_write(kafka: Cluster, admin: Admin) -> None:
    topic = kafka.topic()
    leader = kafka.leader(topic)
    leader.fill_disk()
    async with kraft.connect(kafka.bootstrap_servers) as k:
        assert (await k.topic(topic).send(b"x")).offset == 0
    assert kafka.leader(topic) is not leader
    assert f"{leader} (disk full" in kafka.logs()
    leader.restart()
    assert len((await admin.topic(topic)).partitions[0].isr) == 3


def test_a_paused_broker_answers_when_it_is_resumed(kafka: Cluster) -> None:
    broker = kafka.brokers[0]
    broker.pause()
    with asked(kafka, broker) as connection:
        assert_silent(connection)
        assert broker.running
        broker.resume()
        assert connection.recv(1)


@pytest.mark.linux
def test_a_broker_that_is_disconnected_from_clients_stays_in_the_cluster(kafka: Cluster) -> None:
    broker = kafka.brokers[1]
    broker.cut("clients")
    broker.slow(0.001)  # does not end the disconnect
    with asked(kafka, broker) as connection:
        topic = kafka.topic(partitions=3)
        assert broker in [kafka.leader(topic, index) for index in range(3)]
        assert_silent(connection)
        broker.heal()
        assert connection.recv(1)


@pytest.mark.linux
async def test_a_disconnect_between_two_nodes_lasts_until_its_own_node_is_healed(kafka: Cluster) -> None:
    topic = kafka.topic()
    leader = kafka.leader(topic)
    follower = next(broker for broker in kafka.brokers if broker is not leader)
    async with kraft.connect(kafka.bootstrap_servers) as k:
        await k.topic(topic).send(b"before")
        follower.cut(leader)
        leader.slow(0.001)
        leader.heal()
        sending = asyncio.create_task(k.topic(topic).send(b"needs the follower"))
        await asyncio.wait([sending], timeout=0.1)
        assert not sending.done()
        await asyncio.to_thread(follower.heal)
        assert (await sending).offset == 1


@pytest.mark.linux
def test_a_slow_link_delays_both_directions(kafka: Cluster) -> None:
    kafka.brokers[0].slow(timedelta(milliseconds=50), "clients")
    began = time.monotonic()
    with asked(kafka, kafka.brokers[0]) as connection:
        assert connection.recv(1)
    assert time.monotonic() - began >= 0.099  # load can only lengthen the time


@pytest.mark.long
@pytest.mark.kafka(brokers=3, controllers=3)
@pytest.mark.linux
def test_the_active_controller_and_a_coordinator_get_successors(kafka: Cluster) -> None:
    coordinator = kafka.coordinator("billing")
    controller = kafka.active_controller()
    controller.cut()
    assert kafka.active_controller() in set(kafka.controllers) - {controller}
    coordinator.kill()
    assert kafka.coordinator("billing") in set(kafka.brokers) - {coordinator}
    assert kafka.leader(kafka.topic()) is not coordinator
    kafka.heal()


async def test_a_dead_cluster_explains_itself_and_returns_with_its_data(kafka: Cluster) -> None:
    topic = kafka.topic()
    lonely = kafka.topic(replicas=1)
    async with kraft.connect(kafka.bootstrap_servers) as k:
        await k.topic(topic).send(b"before")
        kafka.leader(lonely).kill()
        with pytest.raises(
            ClusterError, match=r"no replica of .* is available: broker-\d \(down\). Call heal"
        ):
            kafka.leader(lonely)
        kafka.controllers[0].kill()
        with pytest.raises(ClusterError, match="no majority of the controllers"):
            kafka.topic()
        for broker in kafka.brokers:
            broker.kill()
        with pytest.raises(ClusterError, match="no broker is available"):
            kafka.leader(topic)
        with pytest.raises(ClusterError, match=r"broker-1 is not running. Call restart"):
            kafka.brokers[0].pause()
        kafka.heal()
        assert (await k.topic(topic).send(b"after")).offset == 1


@pytest.mark.linux
def test_bad_arguments_are_refused(kafka: Cluster) -> None:
    topic = kafka.topic()
    broker = kafka.brokers[0]
    for call, kind, message in [
        (lambda: kafka.topic(replicas=4), ClusterError, "Pass brokers=4"),
        (lambda: kafka.topic(topic), ClusterError, "cannot create topic .*TOPIC_ALREADY_EXISTS"),
        (lambda: kafka.topic("a b"), ClusterError, "INVALID_TOPIC"),
        (lambda: kafka.topic(config={"retention.ms": "soon"}), ClusterError, "retention.ms"),
        (lambda: kafka.leader("missing"), ClusterError, "no partition 0 of topic 'missing'"),
        (lambda: kafka.leader(topic, 1), ClusterError, "no partition 1"),
        (lambda: broker.slow(-1), ValueError, "not a delay"),
        (lambda: broker.cut(2), ValueError, "not a peer"),
        (kafka.start, ClusterError, "already running"),
    ]:
        with pytest.raises(kind, match=message):
            call()
