"""The removal of a voter, in the controllers of a real quorum."""

import asyncio

import pytest

from kafkawire.errors import KafkaError
from kraft.server.controller import voter_manager
from tests.controller.test_controller_service import Quorum


async def test_a_removal_does_not_rely_on_a_voter_that_has_just_gone_silent(monkeypatch) -> None:
    monkeypatch.setattr(voter_manager, "RETRY_BACKOFF", 0)  # only the quorum runs in virtual time
    quorum = Quorum()

    async def elapse(seconds: float) -> None:
        end = quorum.queue.time() + seconds
        await quorum.until(lambda: quorum.queue.time() >= end)

    leader = await quorum.active()
    while not leader.driver.voters.is_dynamic:
        leader.driver.make_dynamic(lambda _: None)
        await elapse(1)
    voters = voter_manager.VoterManager(leader.driver, leader.service, quorum.queue.time)
    healthy, silent = (node for node in quorum.nodes if node is not leader)
    silent.pause()
    await elapse(0.1)
    with pytest.raises(KafkaError, match="no live majority"):
        await quorum.reply_of(asyncio.create_task(voters.remove(healthy.node_id, remember=False)))
    assert len(leader.driver.voters.ids) == 3
    await quorum.reply_of(asyncio.create_task(voters.remove(silent.node_id, remember=False)))
    assert set(leader.driver.voters.ids) == {leader.node_id, healthy.node_id}
