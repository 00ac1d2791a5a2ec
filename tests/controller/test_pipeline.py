"""The active controller's uncommitted decisions: pipelining and loss."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.controller import pipeline
from kraft.server.controller import service as service_module
from metadata.controller.commands.all_commands import BrokerHeartbeat, BrokerHeartbeatReply
from metadata.controller.commands.client_commands import AlterClientQuotas, QuotaAlteration, QuotaOp
from metadata.records import QuotaEntityPart
from tests.controller.test_controller_service import create, plugin_keys, result_of, with_broker


async def test_a_controller_gives_the_log_no_more_at_a_time_than_that_takes() -> None:
    quorum, node = await with_broker()
    term = node.service.leadership.term
    large = [node.service.execute(plugin_keys(20, 32_000 + number)) for number in range(30)]
    small = node.service.execute(create("orders"))
    for future in large:
        await quorum.reply_of(future)
    assert result_of(await quorum.reply_of(small)) is ErrorCode.NONE
    assert (node.service.active, node.service.leadership.term) == (True, term)


async def test_after_a_lost_proposal_a_controller_waits_for_those_that_are_in_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(pipeline, "MAX_BYTES_IN_LOG", 1 << 30)
    quorum, node = await with_broker(max_pending_bytes=20_000)
    created = node.service.execute(create("orders"))
    await quorum.run_callbacks()
    lost = node.service.execute(plugin_keys(1, 22_000))
    await quorum.until(lost.done)
    assert isinstance(lost.exception(), KafkaError)
    assert not created.done()
    # Decided without "orders", the second command would land after it and create the topic again.
    for name in ("invoices", "orders"):
        node.service.execute(create(name))
        await quorum.run_callbacks()
    assert result_of(await quorum.reply_of(created)) is ErrorCode.NONE
    await quorum.until(lambda: node.service.active)
    assert (
        result_of(await quorum.reply_of(node.service.execute(create("orders"))))
        is ErrorCode.TOPIC_ALREADY_EXISTS
    )
    assert result_of(await quorum.reply_of(node.service.execute(create("payments")))) is ErrorCode.NONE


async def test_heartbeats_are_served_while_too_many_commands_are_in_flight(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(service_module, "MAX_BYTES_IN_FLIGHT", 100)
    quorum, node = await with_broker()
    first = node.service.execute(create("orders"))
    refused = node.service.execute(create("invoices"))
    heartbeat = BrokerHeartbeat(1, node.service.image.brokers[1].epoch, node.service.image.offset)
    accepted = node.service.execute(heartbeat)
    with pytest.raises(KafkaError) as refusal:
        refused.result()
    assert refusal.value.code is ErrorCode.THROTTLING_QUOTA_EXCEEDED
    assert result_of(await quorum.reply_of(first)) is ErrorCode.NONE
    assert isinstance(await quorum.reply_of(accepted), BrokerHeartbeatReply)


async def test_a_bug_in_a_decision_fails_its_command_alone() -> None:
    quorum, node = await with_broker()
    before = node.service.image
    nobody_can_encode = QuotaAlteration(
        (QuotaEntityPart("user", "\ud800"),), (QuotaOp("request_percentage", 1.0),)
    )
    failing = node.service.execute(AlterClientQuotas((nobody_can_encode,)))
    assert isinstance(failing.exception(), UnicodeEncodeError)
    assert result_of(await quorum.reply_of(node.service.execute(create("orders")))) is ErrorCode.NONE
    assert node.service.image.client_quotas == before.client_quotas
