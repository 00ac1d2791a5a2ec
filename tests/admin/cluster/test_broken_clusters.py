"""The doctor, elections and the watcher on clusters with real faults."""

import asyncio
import json
from typing import Any

import pytest

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.watching.watcher import ClusterWatcher
from kraft.launch.children import reserve_port
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.long
ALL = {1: {}, 2: {}, 3: {}}


async def findings(cli, flags: str = "", status: int | None = None) -> dict[str, Any]:
    report = await cli.run_json(f"doctor --max-disk 100 --observe 0 {flags}", status=status)
    return {each["rule"]: each for each in report["findings"]}


async def until_found(cli, *rules: str, flags: str = "") -> dict[str, Any]:
    async def found() -> dict[str, Any]:
        current = await findings(cli, flags)
        return current if set(rules) <= set(current) else {}

    return await until(found)


async def follow(cli, finding: dict[str, Any]) -> None:
    """Carry out the change that a finding's command previews."""
    await cli.run(
        (finding["command"].removeprefix("kraft ") + " --execute").replace(" --dry-run --execute", "")
    )


async def create(cli, name: str, *replicas: int, flags: str = "") -> None:
    await cli.run(f"topics create {name} -p 1 --replication-factor 3 {flags}")
    plan = {"partitions": [{"topic": name, "partition": 0, "replicas": replicas}]}
    await cli.run("reassign apply -", input=json.dumps(plan))
    await cli.run("elect --execute --topic", name)


async def test_following_the_advice_leads_to_a_cluster_without_findings(own, offline_cli):
    cli = offline_cli
    standalone = {"controller.quorum.standalone": "true"}
    await own.start(
        {each: {"broker.rack": rack, **standalone} for each, rack in zip(ALL, "aab", strict=True)}
    )
    await create(cli, "single", 1)
    await create(cli, "pair", 1, 2, flags="-c min.insync.replicas=2 -c unclean.leader.election.enable=true")
    await findings(cli, "--strict", status=3)
    for rule in (
        "one-rack",
        "one-replica",
        "min-isr-loses-data",
        "min-isr-blocks-writes",
        "unclean-elections",
    ):
        await follow(cli, (await findings(cli, status=0))[rule])
    await cli.run("elect --execute")
    assert (await findings(cli)).keys() == {"one-controller"}
    await own.add_controllers(102, 103)
    for controller in (102, 103):
        await cli.run("quorum add", controller)
    assert (await cli.run("doctor --strict --max-disk 100")).stdout.startswith("No findings.")
    assert "disk-full" in await findings(cli, "--max-disk 0")


async def test_a_broker_dies_returns_and_is_retired(own, offline_cli):
    cli = offline_cli
    await own.start(ALL)
    await create(cli, "loose", 3, 1)
    await create(cli, "strict", 1, 3, flags="-c min.insync.replicas=2")
    await own.stop(3)
    assert {"broker-down", "under-replicated", "under-min-isr"} <= set(await findings(cli, status=4))
    assert "broker 3 is not in sync" in (await cli.run("elect --execute", status=1)).stdout
    assert "down" in (await cli.run("brokers describe 3")).stderr
    onto_dead = json.dumps({"partitions": [{"topic": "loose", "partition": 0, "replicas": [3]}]})
    assert "out of sync" in (await cli.run("reassign apply - --dry-run", input=onto_dead)).stderr
    await own.start({3: {}})
    assert (await until_found(cli, "uneven-leaders"))["uneven-leaders"]["command"] == "kraft elect"
    await own.stop(3)
    refusal = (await cli.run("brokers unregister 3 --execute", status=1)).stderr
    assert "has 2 replicas" in refusal
    assert "`kraft brokers drain 3`" in refusal
    await cli.run("reassign plan --drain 3 --throttle 10MB --execute")
    await follow(cli, (await findings(cli, status=3))["broker-down"])
    assert (await cli.run("brokers list -o name")).stdout == "1\n2\n"


async def test_an_unclean_election_ends_an_outage(own, offline_cli):
    await own.start(ALL)
    await create(offline_cli, "orders", 3, 2)
    await own.stop(2)
    await own.stop(3)
    assert "no replica is alive" in (await offline_cli.run("elect --unclean")).stdout
    await own.start({2: {}})
    assert "without a leader" in (await offline_cli.run("reassign plan --drain 3")).stderr
    await follow(offline_cli, (await findings(offline_cli, status=4))["offline"])
    assert "offline" not in await findings(offline_cli, status=3)


async def test_the_preview_of_an_unclean_election_counts_the_records_in_the_bucket(
    own, offline_cli, tmp_path
):
    cli = offline_cli
    await own.start(ALL)
    await cli.run(f"configs set --cluster object.storage.url={(tmp_path / 'bucket').as_uri()}")
    await create(cli, "orders", 3, 2, flags="-c min.insync.replicas=1")
    await own.stop(2)
    await cli.run("produce orders a b c")
    await cli.run("backups create --execute")
    await own.stop(3)
    await own.start({2: {}})
    loss = "orders-0: the bucket has 3 records that broker 2 lacks. They are removed from the topic"
    preview = await until(lambda: cli.run("elect --unclean"), lambda seen: loss in seen.stderr)
    assert "`kraft backups restore orders --at " in preview.stderr


async def test_a_wrong_clock_and_an_address_that_leads_nowhere_are_found(own, offline_cli):
    nowhere = f"127.0.0.1:{reserve_port()}"
    await own.start({1: {}, 2: {"advertised.listeners": f"PLAINTEXT://{nowhere}"}}, wall_ahead_ms=7_200_000)
    found = await findings(offline_cli, status=4)
    assert found["dead-address"]["subjects"] == [f"broker 2 at {nowhere} (connection refused)"]
    assert "ahead of this machine's" in found["clock-skew"]["summary"]


async def test_a_lost_quorum_is_found(own, offline_cli):
    await own.start({1: {}, 2: {}})
    await own.stop(1)
    flags = f"-b {own.plan.bootstrap} --timeout 2"

    async def says(command: str, text: str) -> bool:
        result = await offline_cli.run(f"{command} {flags}", status=None)
        return bool(result.status) and text in result.stdout + result.stderr

    await until(lambda: says("doctor", "No controller is active"))
    await until(lambda: says("quorum", "Start a majority"))


async def test_groups_that_lag_or_flap_and_records_from_the_future_are_found(own, offline_cli):
    await own.start({1: {}})
    await offline_cli.run("topics create orders")
    await offline_cli.run("groups reset billing --topic orders --to end --execute")
    async with Target(own.address, timeout=PATIENCE).with_settings(group_protocol="consumer") as target:
        orders = target.client.topic("orders")
        await orders.send(b"early", timestamp=target.client.runtime.clock_ms() + 1_800_000)
        assert set(await findings(offline_cli, "--max-lag 0")) == {"group-stopped", "future-timestamps"}
        doctor = asyncio.create_task(
            until_found(offline_cli, "group-lags", "group-flaps", flags="--max-lag 0 --observe 1s")
        )
        while not doctor.done():
            async with orders.read(group="billing") as records:
                await records.assigned()
                await asyncio.wait([doctor], timeout=0.1)
        await doctor


async def test_the_watcher_outlasts_an_absent_cluster_and_notices_a_failover(own, offline_cli):
    target = Target(own.address, timeout=PATIENCE)
    watcher = ClusterWatcher(target)

    async def shows(*texts: str) -> bool:
        await watcher.changed()
        return set(texts) <= {each.text for each in (await watcher.current()).events}

    with pytest.raises(OperationError, match="connection refused"):
        await watcher.current()
    await own.start(ALL)
    await create(offline_cli, "orders", 3, 2)
    async with target, asyncio.TaskGroup() as group:
        await watcher.refresh()
        running = group.create_task(watcher.run())
        await own.stop(3)
        await until(lambda: shows("broker 3 is down", "broker 2 took over orders-0 from broker 3"))
        running.cancel()
        await own.stop(2)
        await own.stop(1)
        await watcher.refresh()
        view = await watcher.current()
    assert "no broker answers" in view.error
    assert [each.lagging for each in view.overview.lagging] == [(3,)]


async def test_a_change_that_stops_writes_is_foreseen(own, offline_cli):
    cli = offline_cli
    await own.start(ALL)
    await create(cli, "trips", 1, 2, 3, flags="-c min.insync.replicas=2")
    await create(cli, "single", 1, flags="-c min.insync.replicas=2")
    blocked = "1 partition of {} would be short of in-sync replicas: writes with acks=all fail".format
    growth = await cli.run("reassign plan --topic single --replication-factor 2")
    assert blocked("single") in growth.stderr
    assert "acts as 3" in (await cli.run("topics alter trips -c min.insync.replicas=4 --dry-run")).stderr
    await own.stop(3)
    await until_found(cli, "under-replicated")
    file = "topics: {trips: {configs: {min.insync.replicas: 3}}}"
    for line in (
        "configs set --topic trips min.insync.replicas=3",
        "topics alter trips -c min.insync.replicas=4",
    ):
        assert blocked("trips") in (await cli.run(line, status=1)).stderr
    assert blocked("trips") in (await cli.run("apply - --execute", input=file, status=1)).stderr
    await cli.run("configs set --cluster min.insync.replicas=3 --force")
    assert (
        blocked("trips")
        in (await cli.run("configs unset --topic trips min.insync.replicas", status=1)).stderr
    )
    await cli.run("configs set --cluster min.insync.replicas=1")
    await cli.run("configs unset --topic trips min.insync.replicas")
    assert "would be short" in (await cli.run("configs set --cluster min.insync.replicas=3", status=1)).stderr
    assert "under-min-isr" not in await findings(cli, status=None)
    forced = await cli.run("configs set --topic trips min.insync.replicas=3 --force")
    assert blocked("trips") in forced.stderr
    assert "trips-0" in (await until_found(cli, "under-min-isr"))["under-min-isr"]["subjects"]
