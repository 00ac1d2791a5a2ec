"""Nobody gains a right through what a broker or the SDK does; see interop/security/matrix/deeds.py."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import kraft
import kraft.sync
from coordinator.share.acknowledgements import REJECT
from kafkawire.errors import ErrorCode
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.explanation import explain_access
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import ClusterPlan, plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.shares.share_members import (
    BROKER,
    TOPIC,
    Member,
    Queue,
    await_share_groups,
    batch_of,
    configure,
    create_topic,
)
from tests.security.access.guarded import (
    SETTINGS,
    TOPIC_DENIED,
    GuardedNode,
    create_acls,
    logged_in,
    rule,
)
from tests.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("deeds")]

ENABLED = {"errors_deadletterqueue_group_enable": "true"}


@contextlib.contextmanager
def started(plan: ClusterPlan, settings: dict[str, str]) -> Iterator[GuardedNode]:
    with asyncio.Runner() as runner:
        cluster = forked_cluster(plan, settings, "0" * 32)
        (process,) = cluster.processes.values()
        try:
            addresses = runner.run(cluster.start())[1]
            assert addresses.kafka is not None
            admin = logged_in(addresses.kafka, "admin")
            yield GuardedNode(addresses.kafka, addresses.node, process.log_path, admin)
            admin.close()
            assert runner.run(process.terminate()) == 0
            assert "Traceback" not in process.log_path.read_text()
        finally:
            process.kill_now()


@pytest.fixture(scope="module")
def shared_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuardedNode]:
    """A node that checks retention often."""
    plan = plan_cluster(1, 1, tmp_path_factory.mktemp("deeds"))
    with started(plan, SETTINGS | {"log.retention.check.interval.ms": "100"}) as node:
        yield node


class Sponsored:
    """A queue whose dead letter topic was named by a user who may configure the group."""

    def __init__(self, node: GuardedNode) -> None:
        self.node = node
        self.queue = Queue(node.admin).start_at(0)
        self.dead_letter_topic = f"dlq.{self.queue.topic}"
        self.user, wire = node.user(("ALTER_CONFIGS", "GROUP", self.queue.group))
        configure(wire, self.queue.group, errors_deadletterqueue_topic_name=self.dead_letter_topic)

    def grant(self, operation: str, topic: str) -> None:
        create_acls(self.node.admin, rule(self.user, operation, "TOPIC", topic))

    def reject(self, **record: object) -> None:
        self.queue.send(b"bad", **record)
        member = Member(self.node.connect("admin"), self.queue)
        member.acquire()
        assert member.acknowledge((0, 0, REJECT)) is ErrorCode.NONE

    def await_reason(self, reason: str) -> None:
        def is_logged() -> bool:
            assert self.queue.stored()[0] == 0
            warnings = self.node.events("share.dead_letters.waiting", topic=self.queue.topic)
            return any(reason in each["reason"] for each in warnings)

        eventually(is_logged)

    def await_dead_letter(self) -> dict[str, bytes | None]:
        eventually(lambda: self.queue.stored() == (1, 0))
        (dead_letter,) = self.node.admin.read(self.dead_letter_topic, max_wait_ms=100)
        return dict(dead_letter.headers)


@pytest.mark.parametrize("missing", ["READ", "WRITE", "CREATE"])
def test_a_dead_letter_waits_for_each_right_of_its_sponsor(node: GuardedNode, missing: str) -> None:
    scene = Sponsored(node)
    rights = {"READ": scene.queue.topic, "WRITE": scene.dead_letter_topic, "CREATE": scene.dead_letter_topic}
    for operation in rights.keys() - {missing}:
        scene.grant(operation, rights[operation])
    configure(node.admin, "", BROKER, errors_deadletterqueue_auto_create_topics_enable="true")
    try:
        scene.reject()
        scene.await_reason(f"User:{scene.user} has set up the dead letters, and needs {missing} on")
        scene.grant(missing, rights[missing])
        assert scene.await_dead_letter()["__dlq.errors.offset"] == b"0"
    finally:
        configure(node.admin, "", BROKER, errors_deadletterqueue_auto_create_topics_enable="false")


@pytest.mark.parametrize("may_write", [True, False])
def test_the_error_of_a_worker_needs_its_right_to_write(node: GuardedNode, may_write: bool) -> None:
    queue = Queue(node.admin).start_at(0)
    topic = f"dlq.{queue.topic}"
    create_topic(node.admin, topic, errors_deadletterqueue_group_enable="true")
    configure(node.admin, queue.group, errors_deadletterqueue_topic_name=topic)
    queue.send(b"bad")
    rights = [("READ", "GROUP", queue.group), ("READ", "TOPIC", queue.topic)]
    member = Member(node.user(*rights, *[("WRITE", "TOPIC", topic)] * may_write)[1], queue)
    member.acquire()
    assert member.reject(0, 0, "no stock") is ErrorCode.NONE
    eventually(lambda: queue.stored() == (1, 0))
    (dead_letter,) = node.admin.read(topic, max_wait_ms=100)
    error = dict(dead_letter.headers)["__dlq.errors.error"].decode()
    assert error == "no stock" if may_write else error.endswith(f"lacks WRITE on {topic}.")


def test_whoever_sets_a_key_of_the_dead_letters_becomes_their_sponsor(node: GuardedNode) -> None:
    scene = Sponsored(node)
    create_topic(node.admin, scene.dead_letter_topic, **ENABLED)
    configure(node.admin, scene.queue.group, share_delivery_count_limit="3")
    scene.reject()
    scene.await_reason("needs READ")
    configure(node.admin, scene.queue.group, errors_deadletterqueue_topic_name=scene.dead_letter_topic)
    scene.await_dead_letter()


def test_a_group_without_a_sponsor_keeps_its_dead_letters(tmp_path: Path) -> None:
    """Keys that are set without an authorizer are stored as 0.5.0 stores them."""
    plan = plan_cluster(1, 1, tmp_path)
    with started(plan, SETTINGS | {"authorizer.class.name": ""}) as node:
        await_share_groups(node.admin)
        create_topic(node.admin, "dlq.old", **ENABLED)
        with contextlib.closing(logged_in(node.address, "stranger")) as stranger:
            configure(stranger, "old", errors_deadletterqueue_topic_name="dlq.old")
    with started(plan, SETTINGS) as node:
        queue = Queue(node.admin)
        queue.group = "old"
        queue.start_at(0).send(b"bad")
        member = Member(node.admin, queue)
        member.acquire()
        assert member.acknowledge((0, 0, REJECT)) is ErrorCode.NONE
        eventually(lambda: queue.stored() == (1, 0))
        assert len(node.admin.read("dlq.old", max_wait_ms=100)) == 1


@pytest.mark.parametrize("may_hold", [False, True])
def test_a_dead_letter_holds_retention_only_by_the_right_to_change_it(
    node: GuardedNode, may_hold: bool
) -> None:
    scene = Sponsored(node)
    admin = node.admin
    scene.grant("READ", scene.queue.topic)
    scene.grant("WRITE", scene.dead_letter_topic)
    if may_hold:
        scene.grant("ALTER_CONFIGS", scene.queue.topic)
    scene.reject()
    scene.await_reason(f"create {scene.dead_letter_topic}")

    def start_of(topic: str) -> int:
        return int(admin.fetch_one(topic, 1, max_wait_ms=20).log_start_offset)

    configure(admin, scene.queue.topic, TOPIC, retention_ms="1")
    witness = Queue(admin)
    witness.send(b"old")
    configure(admin, witness.topic, TOPIC, retention_ms="1")
    eventually(lambda: start_of(witness.topic) == 1)
    assert start_of(scene.queue.topic) == (0 if may_hold else 1)
    create_topic(admin, scene.dead_letter_topic, **ENABLED)
    assert ("__dlq.errors.record.missing" in scene.await_dead_letter()) is not may_hold


def test_a_delayed_record_needs_the_right_to_write_its_topic(node: GuardedNode) -> None:
    create_topic(node.admin, "kraft-delayed.payments")
    user, wire = node.user(("WRITE", "TOPIC", "kraft-delayed.payments"))
    assert wire.produce("kraft-delayed.payments", batch_of(b"later")).error_code == TOPIC_DENIED
    create_acls(node.admin, rule(user, "WRITE", "TOPIC", "payments"))
    assert wire.produce("kraft-delayed.payments", batch_of(b"later")).error_code == 0


def settings_of(node: GuardedNode, user: str) -> dict[str, str]:
    return {
        "bootstrap.servers": "{}:{}".format(*node.address),
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": "secret",
    }


def operator(node: GuardedNode, user: str = "admin") -> kraft.sync.Client:
    return kraft.sync.connect(settings_of(node, user))


async def test_a_denied_delay_names_the_topic_that_it_serves(node: GuardedNode) -> None:
    topic = Queue(node.admin).topic
    create_topic(node.admin, delays := f"kraft-delayed.{topic}")
    user, _ = node.user(("WRITE", "TOPIC", delays), ("DESCRIBE", "TOPIC", topic))
    async with kraft.connect(settings_of(node, user)) as k:
        with pytest.raises(kraft.SecurityError, match=f"WRITE is denied .* on '{topic}'"):
            await k.topic(topic).send(b"later", after=60)
    asked = AclSelection([user], [("topic", delays)], ["write"])
    async with Target(settings_of(node, "admin")) as target:
        assert f"only with WRITE on {topic}," in (await explain_access(target, asked)).doubts[-1]
        create_acls(node.admin, rule(user, "WRITE", "TOPIC", topic))
        assert not any(topic in each for each in (await explain_access(target, asked)).doubts)


def worker_of(node: GuardedNode, queue: Queue, dead_letter_topic: str) -> str:
    """A user with the rights that each worker needs to set a dead letter topic."""
    of_group = [(each, "GROUP", queue.group) for each in ("READ", "ALTER_CONFIGS")]
    return node.user(*of_group, ("READ", "TOPIC", queue.topic), ("WRITE", "TOPIC", dead_letter_topic))[0]


def test_a_worker_sets_the_dead_letter_topic_that_it_may_create(node: GuardedNode) -> None:
    queue = Queue(node.admin)
    user = worker_of(node, queue, dead_letter_topic := f"dlq.{queue.topic}")
    create_acls(node.admin, rule(user, "CREATE", "TOPIC", dead_letter_topic))
    create_acls(node.admin, rule(user, "DESCRIBE_CONFIGS", "TOPIC", queue.topic))
    with (
        operator(node, user) as k,
        k.topic(queue.topic).queue(queue.group, dead_letter=dead_letter_topic) as worker,
    ):
        assert worker.dead_letter == dead_letter_topic


def test_a_worker_names_each_right_that_it_lacks_on_a_dead_letter_topic(node: GuardedNode) -> None:
    queue = Queue(node.admin)
    create_topic(node.admin, dead_letter_topic := f"dlq.{queue.topic}")
    user = worker_of(node, queue, dead_letter_topic)
    with operator(node, user) as k:
        jobs = k.topic(queue.topic)
        for right in ("DESCRIBE_CONFIGS", "ALTER_CONFIGS"):
            with pytest.raises(
                kraft.SecurityError, match=f"'{dead_letter_topic}'.* for {right} on that topic"
            ):
                jobs.queue(queue.group, dead_letter=dead_letter_topic).open()
            create_acls(node.admin, rule(user, right, "TOPIC", dead_letter_topic))
        with jobs.queue(queue.group, dead_letter=dead_letter_topic) as worker:
            assert worker.dead_letter == dead_letter_topic


def test_a_worker_takes_the_priorities_that_it_may_read(node: GuardedNode, caplog) -> None:
    caplog.set_level("INFO", "kraft.sdk.queues")
    queue = Queue(node.admin)
    user = worker_of(node, queue, f"dlq.{queue.topic}")
    with operator(node) as sender, operator(node, user) as k:
        sender.topic(queue.topic).send(b"urgent", priority=1)
        jobs = k.topic(queue.topic)
        jobs.queue(queue.group, dead_letter=None).open().close()
        assert f"READ on the prefix '{queue.topic}.priority-'" in caplog.text
        eventually(lambda: f"{queue.topic}.priority-plus-1" in str(node.events("audit.denied")))
        assert f"{queue.topic}.priority-plus-9" not in str(node.events("audit.denied")), "no such topic"
        with pytest.raises(kraft.SecurityError, match=f"{queue.topic}.priority-plus-1"):
            jobs.queue(queue.group, dead_letter=None, priorities=[1]).open()
        create_acls(node.admin, rule(user, "READ", "TOPIC", f"{queue.topic}.priority-plus-1"))
        with jobs.queue(queue.group, dead_letter=None) as worker:
            assert next(task for task in worker if task.priority or task.accept()).value == b"urgent"


def test_a_dead_letter_returns_to_a_priority_of_its_queues_only_topic(node: GuardedNode) -> None:
    with operator(node) as k:
        (jobs := k.topic("ranked")).create(partitions=1)
        jobs.send(b"urgent", priority=1)
        with jobs.queue("ranked", until_end=True) as queue:
            for task in queue:
                task.reject()
        assert k.topic("dlq.ranked").replay() == 1
        assert k.topic("ranked.priority-plus-1").values() == [b"urgent"] * 2


def origin(topic: str, prefix: str = "kraft.failure.") -> list[tuple[str, bytes]]:
    return [(f"{prefix}topic", topic.encode()), (f"{prefix}partition", b"0")]


def test_the_headers_of_a_task_do_not_steer_its_replay(node: GuardedNode) -> None:
    with operator(node) as k:
        jobs = k.topic("jobs")
        other = k.topic("jobs-other")
        jobs.create(partitions=1)
        other.create(partitions=1)
        jobs.send(b"task", headers=origin(other.name))
        with jobs.queue("resize", until_end=True) as queue:
            for task in queue:
                task.reject()
        assert k.topic("dlq.resize").replay() == 1
        assert (jobs.values(), other.values()) == ([b"task", b"task"], [])


@pytest.mark.parametrize(
    ("pattern", "prefix"), [("{}.failed", "kraft.failure."), ("dlq.{}", "__dlq.errors.")]
)
def test_a_made_up_dead_letter_does_not_steer_a_replay(node: GuardedNode, pattern: str, prefix: str) -> None:
    own = Queue(node.admin).start_at(0)
    foreign = Queue(node.admin)
    with operator(node) as k:
        dead_letter_topic = k.topic(pattern.format(own.topic))
        dead_letter_topic.create(partitions=1)
        dead_letter_topic.send(b"made up", headers=origin(foreign.topic, prefix))
        dead_letter_topic.send(b"failed", headers=origin(own.topic, prefix))
        with pytest.raises(kraft.UsageError, match=f"names the origin '{foreign.topic}'.*origins="):
            dead_letter_topic.replay()
        assert dead_letter_topic.replay(origins=[own.topic]) == 1
        assert (k.topic(own.topic).values(), k.topic(foreign.topic).values()) == ([b"failed"], [])


def test_dead_letters_return_to_the_topic_after_which_their_topic_is_named(node: GuardedNode) -> None:
    with operator(node) as k:
        orders = k.topic("eu.orders")
        dead_letter_topic = k.topic("eu.orders.failed")
        orders.create(partitions=1)
        dead_letter_topic.create(partitions=1)
        dead_letter_topic.send(b"failed", headers=origin(orders.name))
        assert (dead_letter_topic.replay(), orders.values()) == (1, [b"failed"])
