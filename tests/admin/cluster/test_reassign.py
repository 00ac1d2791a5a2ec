"""`kraft reassign` and `kraft elect` on both kinds of cluster."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from cli.embedded import run
from kraft.admin.operations.cluster.elections import ElectionPlan, PlannedElection, apply_elections
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.reassignment.moving import start_moves
from kraft.admin.operations.reassignment.status import PartitionMove, measure_moves
from kraft.admin.operations.topics.changes import create_topic
from tests.admin.frame.screen import seated
from tests.docs.stage import new_stage
from tests.sdk.servers.entering import entered
from tests.waiting import PATIENCE, eventually

NOTHING = {"moves": [], "throttles": {"topics": [], "rates": {}}, "gaps": []}


def plan_for(topic: str, *replicas: list[int]) -> str:
    entries = [{"topic": topic, "partition": index, "replicas": each} for index, each in enumerate(replicas)]
    return json.dumps({"version": 1, "partitions": entries})


def layout(cli, topic: str, field: str = "replicas") -> list[Any]:
    return [each[field] for each in cli.json("topics describe", topic)["partitions"]]


@pytest.fixture
async def heavy(cli, target, name) -> AsyncIterator[str]:
    """A partition on broker 1 that takes several fetches to copy."""
    await cli.run("topics create -p 1 --replication-factor 3", name)
    await cli.run("reassign apply -", input=plan_for(name, [1]))
    await target.client.topic(name).send_many([bytes(500_000)] * 12)
    yield name
    await cli.run("reassign cancel --topic", name)
    await cli.run("topics delete", name)


def test_a_saved_plan_is_applied_and_rolled_back(cli, name, tmp_path):
    cli("topics create -p 3 --replication-factor 3", name)
    cli("reassign apply -", input=plan_for(name, [1, 2], [2, 3], [3, 1]))
    before = layout(cli, name)
    plan = tmp_path / "plan.json"
    undo = tmp_path / "undo.json"
    assert "2 new replicas" in cli("reassign plan --drain 3 --topic", name, "--save", plan).stdout
    cli("reassign apply --dry-run", plan, "--rollback", undo)
    assert layout(cli, name) == before
    assert "Removed the throttles" in cli("reassign apply --throttle 1GB", plan, "--rollback", undo).stderr
    assert [sorted(each) for each in layout(cli, name)] == [[1, 2]] * 3
    assert cli.json("reassign status") == NOTHING
    assert "exists" in cli("reassign apply", plan, "--rollback", undo, status=2).stderr
    cli("reassign apply", undo)
    assert layout(cli, name) == before


def test_leaders_are_evened_out_and_elected(cli, name):
    cli("topics create -p 3 --replication-factor 3", name)
    cli("reassign apply -", input=plan_for(name, *[[1, 2, 3]] * 3))
    cli("elect --execute --topic", name)
    assert layout(cli, name, "leader") == [1, 1, 1]
    evened = cli("reassign plan --execute --topic", name)
    assert "0 new replicas" in evened.stdout
    assert "kraft elect" in evened.stderr
    assert "--execute to elect 2 leaders" in cli("elect --topic", name).stderr
    cli("elect --execute --topic", name)
    assert sorted(layout(cli, name, "leader")) == [1, 2, 3]


def test_a_drain_warns_of_new_topics_and_ends_with_the_preferred_leaders(cli, name):
    cli("topics create -p 4 --replication-factor 3", name)
    cli("reassign apply - --elect", input=plan_for(name, [1, 2], [1, 2], [1, 3], [1, 3]))
    assert layout(cli, name, "leader") == [1] * 4
    drained = cli("reassign plan --drain 1 --execute --topic", name).stderr
    assert "new topics may still get replicas on broker 1. `kraft brokers drain 1`" in drained
    assert "kraft elect" not in drained
    assert layout(cli, name, "leader") == [each[0] for each in layout(cli, name)]


@pytest.mark.long
@pytest.mark.cluster
def test_a_plan_moves_replicas_to_its_log_directories(offline_cli, tmp_path, monkeypatch):
    def home() -> str:
        directories = offline_cli.json("log-dirs --broker 4 --topic orders")["directories"]
        return next((each["path"] for each in directories if each["replicas"]), "")

    def apply(path: str, flags: str = "", status: int = 0) -> None:
        plan = {"partitions": [{"topic": "orders", "partition": 0, "replicas": [4], "log_dirs": [path]}]}
        offline_cli(f"reassign apply - {flags}", input=json.dumps(plan), status=status)

    with entered(new_stage(tmp_path, with_orders=True)) as stage:
        monkeypatch.setenv("KRAFT_BOOTSTRAP", stage.plan.bootstrap)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        stage.prepare("a broker with two disks")
        first = stage.addresses["/mnt/disk1"]
        second = stage.addresses["/mnt/disk2"]
        apply("/missing", status=1)
        apply(first, "--no-wait", status=2)
        assert home() == ""
        apply(first)
        apply(second, "--dry-run")
        assert home() == first
        apply(second)
        assert home() == second


@pytest.mark.long
async def test_more_elections_than_a_controller_takes_at_once_each_get_a_result(target, name):
    plan = ElectionPlan(False, tuple(PlannedElection(name, index, 1, 2) for index in range(10_001)))
    assert all("UNKNOWN_TOPIC" in each.obstacle for each in (await apply_elections(target, plan)).elections)


def test_impossible_and_unconfirmed_plans_move_nothing(cli, bootstrap, name, tmp_path):
    cli("topics create -p 1 --replication-factor 3", name)
    assert "only 2 brokers" in cli("reassign plan --drain 1 --topic", name, status=2).stderr
    assert "has no rack" in cli("reassign plan --by rack --topic", name, status=1).stderr
    assert "broker 9" in cli("reassign apply -", input=plan_for(name, [9]), status=1).stderr
    assert "no partition 1" in cli("reassign apply -", input=plan_for(name, [1], [1]), status=1).stderr
    cli("context add prod --protected -b", bootstrap)
    shrinking = cli("reassign plan --replication-factor 1 --execute --context prod --topic", name, status=7)
    assert "no replica to spare" in shrinking.stderr
    undo = tmp_path / "undo.json"
    cli("reassign apply - --context prod --rollback", undo, input=plan_for(name, [1]), status=7)
    assert not undo.exists()
    assert len(layout(cli, name)[0]) == 3


async def test_a_refused_move_leaves_no_throttle(cli, target, name):
    await cli.run("topics create -p 1 --replication-factor 3", name)
    with pytest.raises(OperationError, match="0 of 1 partition changed"):
        await start_moves(target, [PartitionMove(name, 0, (1, 2, 3), (9,))], throttle=1000)
    assert await cli.run_json("reassign status") == NOTHING


def test_a_throttle_holds_a_move_back_until_the_rate_is_raised(cli, heavy):
    cli("reassign apply - --throttle 1kB --no-wait", input=plan_for(heavy, [2]))
    assert "is being reassigned" in cli("reassign plan --topic", heavy, status=1).stderr
    assert "is being reassigned" in cli("reassign apply -", input=plan_for(heavy, [3]), status=1).stderr
    assert cli("topics list --under-replicated", heavy).stdout == ""
    assert cli.json("topics describe", heavy)["summary"]["replication_factor"] == 1
    assert "Throttles" in cli("reassign status").stdout
    status = cli.json("reassign status --topic", heavy)
    (move,) = status["moves"]
    assert move["copied"] < move["size"]
    assert (move["before"], move["after"], list(status["throttles"]["rates"])) == ([1], [2], ["1", "2"])
    cli("reassign wait --throttle 1GB --topic", heavy)
    assert (layout(cli, heavy), layout(cli, heavy, "records")) == ([[2]], [12])
    assert cli.json("reassign status") == NOTHING


@pytest.mark.parametrize(
    ("is_interrupted", "status", "message"),
    [(True, 130, "continues in the cluster"), (False, 1, "another client has cancelled")],
)
async def test_a_move_outlasts_ctrl_c_and_ends_by_cancel(
    cli, heavy, monkeypatch, is_interrupted, status, message
):
    monkeypatch.setenv("TERM", "xterm")
    terminal = seated(plan_for(heavy, [1, 2]))
    applying = asyncio.create_task(
        asyncio.to_thread(run, ["reassign", "apply", "-", "--throttle", "1kB"], terminal)
    )
    await asyncio.to_thread(eventually, lambda: "of 5.7 MiB" in terminal.err.getvalue())
    if is_interrupted:
        terminal.interrupt()
        await applying
    assert (await cli.run("reassign cancel --topic", heavy)).stdout == "Cancelled 1 move.\n"
    assert await applying == status
    assert message in terminal.err.getvalue()
    assert await asyncio.to_thread(layout, cli, heavy) == [[1]]
    assert await cli.run_json("reassign status") == NOTHING


@pytest.fixture
def lasting_rate(protected_cli, name) -> Iterator[None]:
    """A topic on a protected cluster, and a rate that an operator has set on broker 3."""
    key = "leader.replication.throttled.rate"
    protected_cli("topics create -p 1 --replication-factor 3", name)
    protected_cli(f"configs set --confirm live --broker 3 {key}=5000000")
    yield
    protected_cli(f"configs unset --confirm live --broker 3 {key}")


@pytest.mark.usefixtures("lasting_rate")
@pytest.mark.parametrize("verb", ["wait", "cancel"])
def test_a_lasting_rate_is_not_removed_unasked(cli, name, verb):
    cli("reassign", verb, "--topic", name)
    cli("reassign", verb, status=7)
    assert list(cli.json("reassign status")["throttles"]["rates"]) == ["3"]


@pytest.mark.usefixtures("lasting_rate")
def test_a_throttle_does_not_replace_a_lasting_rate(cli, name):
    cli("reassign apply - --confirm live", input=plan_for(name, [1]))
    throttled = "reassign apply - --throttle 1GB --confirm live"
    message = cli(throttled, input=plan_for(name, [3]), status=1).stderr
    assert "broker 3, which has leader.replication.throttled.rate=5000000" in message
    assert layout(cli, name) == [[1]]


async def test_the_size_of_a_move_is_unknown_if_no_present_replica_reports_it(target, name):
    await create_topic(target, name, partitions=1, replication_factor=1)
    (move,) = (await measure_moves(target, [PartitionMove(name, 0, (99,), (98,))])).moves
    assert not move.is_size_known
