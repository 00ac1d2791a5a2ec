"""A command that a node sends again gets its first result, from whichever controller is active."""

import asyncio
from collections import Counter
from typing import Any

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.transport import NodeServer, Peer, PeerOptions
from metadata.controller import repeats
from metadata.controller.commands.all_commands import (
    AllocateProducerIds,
    Command,
    CreatePartitions,
    CreateTopics,
    DeleteTopics,
    NewPartitions,
    NewTopic,
    UnregisterBroker,
)
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.records import CommandId, CommandOutcome, NoOpRecord
from metadata.serde import encode_record
from tests.controller.test_controller_service import (
    ControllerNode,
    Quorum,
    create,
    endpoints_of,
    result_of,
    with_broker,
)
from tests.waiting import until

FIRST = CommandId(1, "0a", 0)
SECOND = CommandId(1, "0a", 1)
NAMES = tuple(f"t{number}" for number in range(2 * ITEMS_PER_STEP + 1))
CREATE_ALL = CreateTopics(tuple(NewTopic(name, 1, 1) for name in NAMES))
LONG_COMMANDS = (
    CREATE_ALL,
    CreatePartitions(tuple(NewPartitions(name, 2) for name in NAMES)),
    DeleteTopics(NAMES),
)


async def replace_controller(quorum: Quorum, node: ControllerNode) -> ControllerNode:
    quorum.isolate(node)
    others = [other for other in quorum.nodes if other is not node]
    await quorum.until(lambda: any(other.service.active for other in others))
    return next(other for other in others if other.service.active)


@pytest.mark.parametrize(
    "command",
    [create("new"), *LONG_COMMANDS[1:], UnregisterBroker(1), AllocateProducerIds(1, 3)],
    ids=lambda command: type(command).__name__,
)
async def test_the_next_controller_gives_the_first_reply_and_changes_nothing(command: Command) -> None:
    quorum, node = await with_broker()
    await quorum.reply_of(node.service.execute(CREATE_ALL))
    first = await quorum.reply_of(node.service.execute_once(command, FIRST))
    offset = node.service.image.offset
    successor = await replace_controller(quorum, node)
    assert await quorum.reply_of(successor.service.execute_once(command, FIRST)) == first
    assert successor.service.image.offset == offset


@pytest.mark.parametrize("command", LONG_COMMANDS, ids=lambda command: type(command).__name__)
async def test_the_next_controller_finishes_a_command_that_was_half_done(command: Command) -> None:
    quorum, node = await with_broker()
    if command is not CREATE_ALL:
        await quorum.reply_of(node.service.execute(CREATE_ALL))
    offset = node.service.image.offset
    lost = node.service.execute_once(command, FIRST)
    await quorum.until(lambda: node.service.image.offset > offset)
    successor = await replace_controller(quorum, node)
    assert successor.service.image.offset > offset
    half_done = successor.service.image
    reply: Any = await quorum.reply_of(successor.service.execute_once(command, FIRST))
    assert [(each.name, each.error_code) for each in reply.topics] == [(n, ErrorCode.NONE) for n in NAMES]
    assert successor.service.image.topics != half_done.topics
    if command is CREATE_ALL:
        topics = successor.service.image.topics
        assert [each.topic_id for each in reply.topics] == [topics.by_name[name].topic_id for name in NAMES]
    assert await quorum.reply_of(successor.service.execute_once(command, FIRST)) == reply
    await quorum.until(lost.done)
    assert lost.exception() is not None


async def test_another_command_for_the_same_topic_is_refused() -> None:
    quorum, node = await with_broker()
    await quorum.reply_of(node.service.execute_once(create("orders"), FIRST))
    second = await quorum.reply_of(node.service.execute_once(create("orders"), SECOND))
    assert result_of(second) is ErrorCode.TOPIC_ALREADY_EXISTS


async def test_a_deposed_controller_does_not_reply_that_nothing_is_to_do() -> None:
    """It refuses, so the sender repeats the deletion at the successor, which has the topic by then."""
    quorum, node = await with_broker()
    quorum.isolate(node)
    outdated = node.service.execute_once(DeleteTopics(("orders",)), FIRST)
    await quorum.until(outdated.done)
    with pytest.raises(KafkaError) as refusal:
        outdated.result()
    assert refusal.value.code is ErrorCode.NOT_CONTROLLER

    successor = await replace_controller(quorum, node)
    await quorum.reply_of(successor.service.execute(create("orders")))
    await quorum.reply_of(successor.service.execute_once(DeleteTopics(("orders",)), FIRST))
    assert successor.service.image.topics.get("orders") is None


async def test_the_oldest_outcomes_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repeats, "MAX_COMMANDS", 1)
    quorum, node = await with_broker()
    attempts = [(create("a"), FIRST), (create("b"), SECOND)]
    replies = [await quorum.reply_of(node.service.execute_once(*each)) for each in attempts * 2]
    assert [result_of(each) for each in replies[2:]] == [ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.NONE]


@pytest.mark.parametrize("command", [create("orders"), CREATE_ALL], ids=["whole", "in pieces"])
async def test_a_command_survives_the_loss_of_its_link(command: CreateTopics) -> None:
    quorum, node = await with_broker()
    server = NodeServer(node.node_id, "cluster", b"secret")
    endpoints_of(node).register(server.handlers)
    address = ("127.0.0.1", await server.start("127.0.0.1", 0))
    peer = Peer(9, "cluster", b"secret", node.node_id, address).configure(PeerOptions(incarnation="0a" * 16))
    peer.start()
    try:
        client = ControllerClient({node.node_id: peer}, asyncio.get_running_loop().time)
        calling = asyncio.create_task(client.call(command, 120))
        await until(lambda: node.service._attempts, bool)  # nothing commits while virtual time stands
        (link,) = server.links
        link.close()
        await until(lambda: link.closed, bool)
        await quorum.until(lambda: len(node.service.image.topics) == len(command.topics))
        reply: Any = await calling
        assert {each.error_code for each in reply.topics} == {ErrorCode.NONE}
    finally:
        await peer.close()
        await server.close()


def test_an_outcome_is_forgotten_when_no_sender_repeats_it_any_more() -> None:
    outcomes = repeats.Outcomes()
    command_id = CommandId(1, "incarnation", 0)
    outcomes.on_committed([encode_record(NoOpRecord(CommandOutcome(command_id, b"reply")))], now=0.0)
    kept = []
    for now in (repeats.KEPT_FOR - 1, repeats.KEPT_FOR):
        outcomes.on_committed([], now)
        kept.append(command_id in outcomes._by_command)
    assert kept == [True, False]


async def test_a_command_survives_a_failover_after_each_of_its_steps() -> None:
    """Each attempt is refused the topics of the earlier ones, which must not crowd out its own results."""
    command = CreateTopics(tuple(NewTopic(f"t{number}", 1, 1) for number in range(1000)))
    quorum, node = await with_broker()
    while (created := len(node.service.image.topics)) < len(command.topics):
        node.service.execute_once(command, FIRST).add_done_callback(asyncio.Future.exception)
        await quorum.until(lambda at=node, created=created: len(at.service.image.topics) > created)
        node = await replace_controller(quorum, node)
        quorum.network.heal_all()
        await quorum.until(lambda at=node: all(n.service.image == at.service.image for n in quorum.nodes))
    reply: Any = await quorum.reply_of(node.service.execute_once(command, FIRST))
    assert Counter(each.error_code for each in reply.topics) == {ErrorCode.NONE: 1000}


async def test_a_controller_that_has_caught_up_by_a_snapshot_gives_the_first_reply() -> None:
    quorum, node = await with_broker(snapshot_interval_records=50)
    late = next(each for each in quorum.nodes if each is not node)
    quorum.isolate(late)
    quorum.network.reset(node.node_id, late.node_id)
    first = await quorum.reply_of(node.service.execute_once(CREATE_ALL, FIRST))
    while node.newest_driver().log.first_index <= late.newest_driver().log.last_index + 1:
        await quorum.reply_of(node.service.execute(AllocateProducerIds(1, 3)))
    quorum.network.heal_all()
    await quorum.until(lambda: late.service.image.offset == node.service.image.offset)
    assert late.service.batches_from(0) is None, "it has got a snapshot"
    await quorum.until(lambda: node.newest_driver().resign(late.node_id))
    await quorum.until(lambda: late.service.active)
    assert await quorum.reply_of(late.service.execute_once(CREATE_ALL, FIRST)) == first


async def test_a_command_that_a_hand_over_holds_back_is_left_to_the_successor(
    caplog: pytest.LogCaptureFixture,
) -> None:
    quorum, node = await with_broker()
    assert node.newest_driver().resign()
    held = node.service.execute_once(create("orders"), FIRST)
    await quorum.until(held.done)
    assert held.exception() is not None
    successor = await quorum.active()
    assert "orders" not in successor.service.image.topics
    reply = await quorum.reply_of(successor.service.execute_once(create("orders"), FIRST))
    assert result_of(reply) is ErrorCode.NONE
    assert "proposal_lost" not in caplog.text
