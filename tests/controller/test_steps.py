"""Large commands on a real quorum: others are served between their steps, and a successor finishes them."""

import asyncio

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.stepping import scheduler
from metadata.controller.commands.all_commands import (
    BrokerDisconnected,
    BrokerHeartbeat,
    CreateTopics,
    CreateTopicsReply,
    NewTopic,
    RegisterBrokerReply,
    Tick,
)
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.controller.partitions import bulk_changes
from tests.controller.test_controller_service import (
    ControllerNode,
    Quorum,
    create,
    registration,
    result_of,
    with_broker,
)

PARTITIONS = 1000


async def pass_time(quorum: Quorum, seconds: float) -> None:
    end = quorum.queue.time() + seconds
    quorum.queue.call_at(end, lambda: None)
    await quorum.until(lambda: quorum.queue.time() >= end)


async def beat(quorum: Quorum, node: ControllerNode, broker_id: int) -> None:
    image = node.service.image
    heartbeat = BrokerHeartbeat(broker_id, image.brokers[broker_id].epoch, image.offset)
    await quorum.reply_of(node.service.execute(heartbeat))


def in_sync(node: ControllerNode, broker_id: int) -> int:
    return sum(broker_id in entry.partition.isr for entry in node.service.image.topics.partitions())


async def test_a_heartbeat_does_not_wait_for_a_large_command() -> None:
    quorum, node = await with_broker()
    topics = tuple(NewTopic(f"topic-{number}", 1, 1) for number in range(4 * ITEMS_PER_STEP))
    created = node.service.execute(CreateTopics(topics))
    await quorum.until(lambda: len(node.service.image.topics) > 0)  # the first steps only place
    await beat(quorum, node, 1)
    assert not created.done()
    assert 0 < len(node.service.image.topics) < len(topics)
    reply = await quorum.reply_of(created)
    assert isinstance(reply, CreateTopicsReply)
    assert all(topic.error_code is ErrorCode.NONE for topic in reply.topics)
    assert len(node.service.image.topics) == len(topics)


async def test_a_successor_finishes_what_the_active_controller_began(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_changes, "EFFORT_PER_STEP", 100)
    quorum, node = await with_broker()
    registered = await quorum.reply_of(node.service.execute(registration(2)))
    assert isinstance(registered, RegisterBrokerReply)
    await beat(quorum, node, 2)
    await quorum.reply_of(node.service.execute(CreateTopics((NewTopic("t", PARTITIONS, 2),))))
    await quorum.reply_of(node.service.execute(BrokerDisconnected(1, node.service.image.brokers[1].epoch)))
    await pass_time(quorum, 0.3)
    fencing = node.service.execute(Tick())
    others = [other for other in quorum.nodes if other is not node]
    await quorum.until(lambda: all(in_sync(other, 1) < PARTITIONS for other in others))
    quorum.isolate(node)
    await quorum.until(fencing.done)
    with pytest.raises(KafkaError):
        fencing.result()

    await quorum.until(lambda: any(other.service.active for other in others))
    successor = next(other for other in others if other.service.active)
    assert 0 < in_sync(successor, 1) < PARTITIONS
    assert successor.service.image.is_active(1)
    await beat(quorum, successor, 2)
    await pass_time(quorum, 1.1)
    await quorum.reply_of(successor.service.execute(Tick()))
    assert successor.service.image.brokers[1].fenced
    assert in_sync(successor, 1) == 0
    assert in_sync(successor, 2) == PARTITIONS


@pytest.mark.parametrize("registered_again", [False, True])
async def test_a_deposed_controller_does_not_stop_a_broker_that_knows_more(registered_again: bool) -> None:
    """A paused controller wakes up, and reads a heartbeat before it learns of its successor."""
    quorum, node = await with_broker()
    image = node.service.image
    quorum.isolate(node)
    if registered_again:
        heartbeat = BrokerHeartbeat(1, image.next_offset, -1)
    else:
        heartbeat = BrokerHeartbeat(1, image.brokers[1].epoch, image.next_offset)
    with pytest.raises(KafkaError, match="NOT_CONTROLLER"):
        await quorum.reply_of(node.service.execute(heartbeat))


async def test_many_commands_at_once_do_not_hold_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    quorum, node = await with_broker()
    monkeypatch.setattr(scheduler, "PASS_BUDGET", 0.0)  # virtual time stands still during a step
    created = [node.service.execute(create(f"topic-{number}")) for number in range(50)]
    await asyncio.sleep(0)
    assert len(node.service._state.speculative.topics) == 1
    node.service.execute(BrokerHeartbeat(1, node.service.image.brokers[1].epoch, 0))
    assert node.service.metadata_offset(1) == 0, "a heartbeat does not queue"
    assert {result_of(await quorum.reply_of(each)) for each in created} == {ErrorCode.NONE}
