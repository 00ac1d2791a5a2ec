"""`kraft transactions`."""

import shutil
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from cli.embedded import complete
from kafkawire.errors import KafkaError
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.topics.offsets import LATEST, list_offsets
from kraft.admin.operations.transactions import aborting
from kraft.launch.local_cluster import plan_cluster
from tests.admin.commands.clients.scenes import fill_topic, open_transaction, write_without_coordinator
from tests.admin.support import only_apache
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.waiting import PATIENCE, until


@pytest.fixture
async def producer(target, topic):
    """A producer whose id is the topic's name, with an open transaction at offset 10."""
    opened = await open_transaction(target, topic, topic)
    yield opened
    await opened.close()


async def wait_for_stable_offset(target: Target, topic: str, offset: int) -> None:
    async def is_reached() -> bool:
        found = await list_offsets(target, await fetch_topics(target, [topic]), LATEST, committed_only=True)
        return found.offsets.get((topic, 0)) == offset

    await until(is_reached)


async def test_an_ongoing_transaction_is_shown_and_aborted_by_its_id(protected_cli, target, topic, producer):
    run = protected_cli.run
    await run("transactions abort", topic)
    await run("transactions abort --execute", topic, status=7)
    assert any(row.startswith(f"{topic} Ongoing") for row in (await run("transactions list --open")).rows)
    rows = (await run("transactions describe", topic)).rows
    assert {"state Ongoing", "timeout 10m", f"partitions {topic}:0"} <= set(rows)

    await run("transactions abort --execute --confirm live", topic)
    await wait_for_stable_offset(target, topic, 12)
    with pytest.raises(KafkaError, match=r"PRODUCER_FENCED|INVALID_PRODUCER_EPOCH"):
        await producer.commit()
    assert topic not in (await run("transactions list --open -o name")).rows
    assert "not Ongoing" in (await run("transactions abort", topic, status=1)).stderr
    assert f"'{topic}'?" in (await run("transactions describe", f"{topic}x", status=1)).stderr


async def test_a_healthy_transaction_does_not_hang_and_is_not_aborted_in_one_partition(cli, topic, producer):
    found = await cli.run_json("transactions hanging --older-than 0 --topic", topic)
    assert found == {"transactions": [], "gaps": []}
    abort = f"transactions abort --execute --topic {topic} --partition 0"
    assert "is not hanging" in (await cli.run(abort, "--start-offset", 10, status=1)).stderr
    assert "no open transaction" in (await cli.run(abort, "--start-offset", 9, status=1)).stderr
    await cli.run(abort, status=2)
    await producer.commit()


def test_transactional_ids_are_completed(cli, topic, producer):
    assert complete(["transactions", "abort"], topic[:-1]) == [topic]


async def test_a_plan_does_not_abort_the_next_transaction(target, topic, producer):
    plan = await aborting.plan_abort(target, topic)
    await producer.commit()
    async with await open_transaction(target, topic, topic) as successor:
        with pytest.raises(OperationError, match="another transaction"):
            await aborting.apply_abort(target, plan)
        await successor.commit()


async def find_and_abort(cli, target: Target, topic: str) -> None:
    """Follow the command's own advice on the transaction that hangs at offset 10."""
    search = f"transactions hanging --topic {topic}"
    await cli.run(search)  # too young for the default age
    abort = (await cli.run(search, "--older-than", 0, status=3)).rows[-1].removeprefix("kraft ")
    assert abort == f"transactions abort --topic {topic} --partition 0 --start-offset 10"
    assert abort in (await cli.run("doctor --transaction-age 0 --observe 0", status=4)).stdout
    await cli.run(abort)
    await wait_for_stable_offset(target, topic, 10)
    await cli.run(abort, "--execute")
    await wait_for_stable_offset(target, topic, 12)
    await cli.run(search, "--older-than", 0)
    with_aborted = await cli.run("consume --partition 0 --from 9 --exit --uncommitted", topic)
    assert "undecided" in with_aborted.stdout
    assert "undecided" not in (await cli.run("consume --partition 0 --from 9 --exit", topic)).stdout


ACCEPTS_LOST_LOGS = {"unclean.leader.election.enable": "true"}
"""Otherwise a partition whose only log is erased stays offline."""


def erase_transaction_log(directory: Path) -> None:
    for folder in list(directory.glob("*/__transaction_state-*")):
        shutil.rmtree(folder)


async def test_a_transaction_hangs_after_its_coordinator_has_lost_its_log(offline_cli, tmp_path, monkeypatch):
    plan = plan_cluster(1, 1, tmp_path)
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, BROKER_SETTINGS | ACCEPTS_LOST_LOGS)
        await nodes.start(plan.nodes)
        async with Target(plan.bootstrap, timeout=PATIENCE) as target:
            await fill_topic(target, "orders")
            await (await open_transaction(target, "checkout", "orders")).close()
            await nodes.stop(plan.nodes[0])
            erase_transaction_log(tmp_path)
            await nodes.start(plan.nodes)
            await wait_for_stable_offset(target, "orders", 10)
            monkeypatch.setenv("KRAFT_BOOTSTRAP", plan.bootstrap)
            monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
            await find_and_abort(offline_cli, target, "orders")


@only_apache
async def test_a_write_outside_its_transaction_hangs_on_a_broker_that_does_not_verify(cli, target, topic):
    await write_without_coordinator(target, topic)
    await find_and_abort(cli, target, topic)
