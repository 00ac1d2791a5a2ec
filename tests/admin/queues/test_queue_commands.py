"""`kraft queues`, and the other commands on queues."""

import asyncio
import re
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
import yaml

from kafkawire.apis import ApiKey
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import KEEPS_TASKS, ConfigScope, describe_configs
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.offsets import alter_share_offsets, commit_offsets, fetch_offsets
from kraft.admin.operations.groups.removal import apply_group_deletion, plan_group_deletion
from kraft.admin.operations.groups.reset_goals import ToTime
from kraft.admin.operations.queues.changes import plan_queue
from kraft.admin.operations.queues.dead_letters import apply_dead_letter_replay, plan_dead_letter_replay
from kraft.admin.operations.queues.settings import DEAD_LETTER_TOPIC
from kraft.admin.operations.reassignment.moving import start_moves
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.records.copying.group_offsets import plan_groups
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.search import find_records
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST
from kraft.client import connections
from kraft.client.admin import Admin
from kraft.client.coordinators import CoordinatorType
from kraft.client.sharing.deliveries import Outcome
from kraft.client.sharing.priorities import priority_topic
from kraft.launch.local_cluster import plan_cluster
from tests.admin.queues.scenes import HOUR_MS, busy_queue, create_queue, figures, fill_tasks, worker
from tests.admin.support import CommandRunner, only_kraft, settled
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until


async def stored(target: Target, topic: str) -> list[tuple[str, str, list[str]]]:
    records = (await find_records(target, RecordQuery(topic))).records
    return [(each.key.text, each.value.text, [header.name for header in each.headers]) for each in records]


async def reported(cli: CommandRunner, command: str, queue: str) -> Any:
    """The first description without gaps. A coordinator gives a leader only a second for its figures."""

    async def whole() -> Any:
        found = await cli.run_json(command, queue)
        return None if found["gaps"] else found

    return await until(whole)


def dead_letter(queue: str, topic: str, offset: int, value: bytes | None = None) -> RecordDraft:
    """A dead letter as Apache Kafka writes it: by default without key and value."""
    marks = {"group": queue, "topic": topic, "partition": 0, "offset": offset}
    headers = tuple((f"__dlq.errors.{name}", str(text).encode()) for name, text in marks.items())
    return RecordDraft(value, headers=headers, partition=0)


@only_kraft
async def test_a_busy_queue_shows_its_figures_and_keeps_depth_and_age_without_workers(cli, target, queue):
    async def whole_row() -> list[str] | None:
        cells = (await cli.run("queues list --observe 0", queue)).rows[1].split()
        return None if "-" in cells else cells

    async def is_stuck() -> bool:
        return "stuck" in (await cli.run("queues describe --observe 1ms", queue)).stdout

    async with busy_queue(target, queue):
        row = await until(whole_row)
        assert row[:3] + row[4:] == [queue, "1", "4", "2", "1", "1", queue]
        assert row[3].startswith("4h")
        found = await reported(cli, "queues describe --observe 0", queue)
        assert (found["failed"], found["dead_letters"]["recent"]) == (1, 1)
        assert [each["start_offset"] for each in found["partitions"]] == [2]
        group = await reported(cli, "groups describe --observe 0", queue)
        assert (group["lag"], group["lag_ms"] // HOUR_MS) == (4, 4)
        await until(is_stuck)
        for verb in ("purge --execute", "delete"):
            assert "has workers" in (await cli.run(f"queues {verb}", queue, status=1)).stderr
    idle = await figures(target, queue, lambda each: each.workers == 0 and each.in_flight == 0)
    assert (idle.depth, idle.oldest_ms // HOUR_MS, idle.note) == (4, 4, "no workers")

    await cli.run("topics truncate --before-offset 5 --execute", queue)
    await figures(target, queue, lambda each: (each.depth, (each.oldest_ms or 0) // HOUR_MS) == (1, 1))


async def test_a_queue_is_created_altered_purged_reset_and_deleted(cli, target, queue):
    await fill_tasks(target, queue)
    creation = f"queues create {queue} --topic {queue} --from 1 --lock 20s"
    assert (await cli.run(creation, "--dry-run")).rows[-1].startswith("would create")
    await cli.run("queues describe", queue, status=1)
    assert (await cli.run(creation)).rows[-1] == f"created queue {queue}, with at most 5 tasks in 1 partition"
    assert "exists" in (await cli.run(creation, status=1)).stderr
    await figures(target, queue, lambda each: each.depth == 5)
    assert (await reported(cli, "queues describe", queue))["oldest_ms"] // HOUR_MS == 5

    await cli.run("queues alter --lock 45s", f"{queue[:-1]}?")
    assert "share.record.lock.duration.ms 45s" in (await cli.run("queues describe", queue)).rows
    exported = yaml.safe_load((await cli.run("export --only configs", queue)).stdout)
    assert exported["configs"]["groups"][queue]["share.record.lock.duration.ms"] == "45s"

    assert (await cli.run("queues purge", queue)).rows == [f"would discard at most 5 tasks of queue {queue}"]
    await cli.run("queues purge --execute", queue)
    await figures(target, queue, lambda each: (each.depth, each.oldest_ms) == (0, 0))
    await cli.run("groups reset --to 4 --execute", queue)
    await figures(target, queue, lambda each: each.depth == 2)
    assert (await cli.run("queues delete", queue)).rows == [f"deleted queue {queue} with 2 unfinished tasks"]
    assert (await cli.run("queues list -o name", queue)).stdout == ""


async def test_without_the_private_call_its_figures_are_unknown(cli, target, queue, monkeypatch):
    choose = connections._newest_versions
    await fill_tasks(target, queue)
    await create_queue(target, queue, queue)
    await figures(target, queue, lambda each: each.depth == 6)
    monkeypatch.setattr(
        connections,
        "_newest_versions",
        lambda theirs: choose(tuple(each for each in theirs if each[0] != ApiKey.PRIVATE_CALL)),
    )
    found = await cli.run_json("queues describe", queue)
    assert (found["depth"], found["oldest_ms"] // HOUR_MS, found["gaps"]) == (6, 6, [])
    assert [found[each] for each in ("in_flight", "redeliveries", "failed")] == [None] * 3
    assert (await cli.run("queues list", queue)).rows[1].split()[4:6] == ["-", "-"]


@only_kraft
async def test_dead_letters_are_shown_and_move_back_once(cli, target, queue):
    async with busy_queue(target, queue) as working:
        (shown,) = (await cli.run_json("queues dead-letters", queue))["letters"]
        assert (shown["offset"], shown["deliveries"], shown["value"]["text"]) == (1, 1, "task-1")
        assert (shown["error"], shown["traceback"]) == ("KeyError: 7", "in resize")
        table = (await cli.run("queues dead-letters", queue)).stdout
        assert "KeyError: 7" in table
        assert table.endswith("in resize\n")
        assert (await cli.run("queues replay", queue)).rows[0] == f"would send 1 task to {queue} again"
        assert len(await stored(target, queue)) == 6
        assert (await cli.run_json("queues replay --execute", queue))["removed"] == 1
        assert (await cli.run_json("queues replay --execute", queue))["count"] == 0
        assert (await stored(target, queue))[6:] == [
            ("key-1", "task-1", ["trace", "kraft.replay.topic", "kraft.replay.group"])
        ]
        assert (await working.take(3))[-1].value == b"task-1"
    assert (await cli.run("queues dead-letters", queue)).stderr == "no dead letters\n"


@only_kraft
async def test_a_replay_reads_bare_dead_letters_from_the_topic_and_removes_only_what_it_has_sent(
    cli, target, queue
):
    dead_letter_topic = f"dlq.{queue}"
    other = f"{queue}-other"
    await fill_tasks(target, queue)
    await fill_tasks(target, other, 1)
    await create_queue(target, queue, queue, dead_letter_topic)
    await commit_offsets(target, other, {(queue, 0): 0})
    await cli.run("topics truncate --before-offset 1 --execute", queue)
    drafts = [
        dead_letter(queue, queue, 3),
        dead_letter(queue, queue, 4),
        dead_letter(other, queue, 2, b"of another queue"),
        dead_letter(queue, queue, 0),
        dead_letter(queue, other, 0, b"for a topic that the queue does not read"),
        dead_letter(queue, queue, 0, b"copied"),
    ]
    await produce_records(target, dead_letter_topic, drafts)

    first = await cli.run_json("queues replay --limit 1 --execute", queue)
    assert (first["count"], first["removed"]) == (1, 1)
    rest = await cli.run_json("queues replay --execute", queue)
    assert (rest["count"], rest["removed"]) == (2, 1)
    assert [note.split(" will ")[0] for note in rest["notes"]] == [
        "1 record of other queues",
        "2 dead letters",
    ]
    assert [value for _, value, _ in (await stored(target, queue))[5:]] == ["task-3", "task-4", "copied"]
    assert len(await stored(target, dead_letter_topic)) == 4
    assert len(await stored(target, other)) == 1
    later = await cli.run_json("queues replay --execute", queue)
    assert (later["count"], later["replayed"]) == (0, 1), "the dead letter that had to stay is not sent twice"


@only_kraft
async def test_the_command_and_the_sdk_know_each_others_replays(cli, target, queue):
    letters = target.client.topic(f"dlq.{queue}")
    await fill_tasks(target, queue, 3)
    await create_queue(target, queue, queue, letters.name)
    await alter_share_offsets(target, queue, {(queue, 0): 0})
    await produce_records(target, letters.name, [dead_letter(queue, queue, each) for each in range(3)])
    assert (await cli.run_json("queues replay --keep --limit 1 --execute", queue))["count"] == 1
    assert (await cli.run("queues dead-letters", queue)).stdout.count("(replayed)") == 1
    assert await letters.replay() == 2
    assert (await cli.run_json("queues replay --keep --again --limit 1 --execute", queue))["count"] == 1
    last = await cli.run_json("queues replay --execute", queue)
    assert (last["count"], last["removed"]) == (0, 3)
    assert [value for _, value, _ in (await stored(target, queue))[3:]] == [f"task-{n}" for n in (0, 1, 2, 0)]


@only_kraft
async def test_bad_input_gets_one_line_and_changes_nothing(cli, target, queue):
    await fill_tasks(target, queue)
    await create_queue(target, queue, queue)
    await commit_offsets(target, f"{queue}-group", {(queue, 0): 0})
    new = f"create {queue}-new --topic"
    for line, words in {
        f"describe {queue}x": f"Did you mean '{queue}'?",
        f"describe {queue}-group": "is a classic group, not a queue",
        f"{new} {queue}x": "does not exist",
        f"{new} {queue} --lock soon": "is not a duration",
        f"{new} {queue} --lock 9h --dead-letters dlq.{queue}": "share.record.lock.duration.ms",
        f"{new} {queue} --dead-letters {queue}.failed": "must begin with 'dlq.'",
        f"alter {queue}": "no setting was given",
        f"alter {queue} --dead-letters dlq.a --no-dead-letters": "cannot be used together",
        f"dead-letters {queue}": "has no dead letter topic",
        f"dead-letters {queue} --last 0": "Ask for 1 to",
        f"replay {queue} --limit 0": "the limit is 0",
    }.items():
        result = await cli.run(f"queues {line}", status=None)
        assert (result.status in (1, 2), result.stdout, result.stderr.count("\n")) == (True, "", 1), line
        assert words in result.stderr, line
    assert (await cli.run("queues list -o name", f"{queue}*")).rows == [queue]
    await cli.run("topics describe", f"dlq.{queue}", status=1)


@only_kraft
async def test_the_doctor_names_each_trouble_of_a_queue(cli, target, queue):
    async def names(*rules: str) -> bool:
        report = await cli.run_json("doctor --observe 0", status=None)
        named = (each for each in report["findings"] if f"{queue} (" in " ".join(each["subjects"]))
        return {each["rule"] for each in named} == set(rules)

    async with busy_queue(target, queue) as working:
        await until(lambda: names("dead-letters-grow"))
        closed = {f"dlq.{queue}": {"errors.deadletterqueue.group.enable": "false"}}
        await alter_configs(target, ConfigScope.TOPIC, closed)
        working.member.settle((await working.take(1))[0], Outcome.REJECT)
        await figures(target, queue, lambda each: each.partitions[0].dead_letter_problem)
        await until(lambda: names("dead-letters-grow", "dead-letters-blocked"))
        await cli.run("queues alter --dead-letters", f"dlq.{queue}", queue)
        await figures(target, queue, lambda each: each.dead_letters.count == 2 and not each.note)
    await figures(target, queue, lambda each: each.workers == 0)
    await until(lambda: names("dead-letters-grow", "queue-without-workers"))


@pytest.mark.cluster
async def test_the_figures_need_describe_on_the_group_and_its_topics(secured, name):
    async def offsets() -> object:
        found = await fetch_offsets(Coordinators(user, CoordinatorType.GROUP, known), {name: "share"})
        return found.failures[name].code.name if found.failures else found.values[name]

    await secured.add_user(name)
    async with secured.target() as admin, secured.target(name) as user:
        known = {name: 1}
        await fill_tasks(admin, name)
        await create_queue(admin, name, name)
        assert await offsets() == "GROUP_AUTHORIZATION_FAILED"
        await create_acls(admin, AclSelection([name], [("group", name)], ["describe"]).expand())
        assert await offsets() == {}
        await create_acls(admin, AclSelection([name], [("topic", name)], ["describe"]).expand())
        found = await figures(user, name, lambda each: each.depth == 6)
        assert (found.oldest_ms // HOUR_MS, found.in_flight, found.are_settings_known) == (6, 0, False)
        assert "you lack DESCRIBE_CONFIGS" in found.gaps[0]
        await apply_group_deletion(admin, await plan_group_deletion(admin, [name]))


@pytest.mark.cluster
async def test_with_acls_the_user_names_the_topics_of_a_replay(secured, name):
    dead_letter_topic = f"dlq.{name}"
    added = f"{name}-added"
    cli = CommandRunner()
    async with secured.target() as admin:
        for topic in (name, added):
            await fill_tasks(admin, topic, 1)
        await create_queue(admin, name, name, dead_letter_topic)
        await alter_share_offsets(admin, name, {(added, 0): 0})
        await produce_records(
            admin, dead_letter_topic, [dead_letter(name, each, 0, b"again") for each in (name, added)]
        )
        line = (name, *secured.flags("admin"))
        assert (await cli.run_json("queues replay", *line))["destinations"] == {name: 1, added: 1}
        assert "--topic" in (await cli.run("queues replay --execute", *line, status=2)).stderr
        assert (
            "has no topic"
            in (await cli.run("queues replay --topic", dead_letter_topic, *line, status=2)).stderr
        )
        await cli.run("queues replay --execute --topic", name, *line)
        assert [len(await stored(admin, each)) for each in (name, added)] == [2, 1]
        await apply_group_deletion(admin, await plan_group_deletion(admin, [name]))


@pytest.mark.cluster
@pytest.mark.long
async def test_depth_and_age_survive_a_failover_without_workers(tmp_path):
    plan = plan_cluster(1, 3, tmp_path)
    settings = {
        f"{each}.num.partitions": "1"
        for each in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    }
    async with forked_cluster(plan, settings) as nodes:
        await nodes.start(PATIENCE)
        async with Target(plan.bootstrap, timeout=PATIENCE) as target:
            for address in plan.bootstrap.split(","):
                await settled(address)
            await fill_tasks(target, "images", replicas=3)
            await create_queue(target, "resize", "images")
            async with worker(target, "resize", "images") as working:
                first, _, third = await working.take(3)
                await working.settle(Outcome.ACCEPT, first, third)
            await nodes.processes[(await target.cluster.leader("images", 0)).node_id].kill()

            async def is_known() -> bool:
                with suppress(OperationError):
                    found = await figures(target, "resize", lambda each: each.in_flight is not None)
                    assert (found.depth, found.oldest_ms // HOUR_MS, found.in_flight) == (4, 5, 0)
                    return True
                return False

            await until(is_known)


@only_kraft
async def test_each_command_that_would_run_finished_tasks_again_says_so(cli, target, queue):
    async def warning(line: str) -> str:
        result = await cli.run(line, "--dry-run")
        return "".join(re.findall(r"up to (\d+) finished", result.stderr + result.stdout))

    await fill_tasks(target, queue)
    await create_queue(target, queue, queue)
    await figures(target, queue, lambda each: each.depth == 6)
    assert await warning(f"queues delete {queue}") == ""
    async with worker(target, queue, queue) as working:
        first, second, _, fourth = await working.take(4)
        await working.settle(Outcome.ACCEPT, first, second, fourth)
    await figures(target, queue, lambda each: (each.workers, each.depth) == (0, 3))
    for line, tasks in {
        f"queues delete {queue}": "3",
        f"groups delete {queue}": "3",
        f"groups delete-offsets {queue} {queue}": "3",
        f"groups reset {queue} --to 1": "2",
        f"groups reset {queue} --to 2": "1",
        f"groups reset {queue} --to end": "",
        f"queues purge {queue}": "",
    }.items():
        await until(partial(warning, line), lambda found, tasks=tasks: found == tasks)
    await until(lambda: plan_groups(target, [queue], [queue]), lambda it: "up to 3 finished" in it[1][-1])


@only_kraft
async def test_a_topic_that_ceases_to_keep_its_tasks_gets_a_warning(cli, target, name):
    await fill_tasks(target, name)
    await cli.run(f"configs set --topic {name} retention.ms=30min {KEEPS_TASKS}=true")
    for change in (f"set --topic {name} {KEEPS_TASKS}=false", f"unset --topic {name} {KEEPS_TASKS}"):
        await until(
            partial(cli.run, f"configs {change} --dry-run"), lambda it: "deletes about 6" in it.stderr
        )
    lower = partial(cli.run, f"configs set --topic {name} retention.ms=20min --dry-run")
    await until(lower, lambda it: "except the unfinished tasks" in it.stderr)
    await until(lambda: findings(cli, f"{name} (6 records)"), lambda rules: rules == {"topic-without-queue"})
    await cli.run("topics delete --yes", name)


async def findings(cli: CommandRunner, subject: str) -> set[str]:
    report = await cli.run_json("doctor --observe 0", status=None)
    return {each["rule"] for each in report["findings"] if subject in " ".join(each["subjects"])}


@only_kraft
async def test_the_stored_state_shows_deleted_tasks_until_a_worker_passes_them(cli, target, queue):
    """No broker remembers this deletion, as after a restart or a change of the leader."""
    await fill_tasks(target, queue)
    await create_queue(target, queue, queue)
    await cli.run("topics truncate --execute", queue)
    await until(lambda: findings(cli, f"{queue} (up to 6"), lambda rules: rules == {"queue-tasks-deleted"})
    await produce_records(target, queue, [RecordDraft(b"new")])
    async with worker(target, queue, queue) as working:
        await working.settle(Outcome.ACCEPT, *await working.take(1))
    await figures(target, queue, lambda each: (each.workers, each.partitions[0].deleted) == (0, 0))


@only_kraft
async def test_a_replay_of_a_topic_covers_its_priorities(cli, target, queue):
    urgent = priority_topic(queue, 1)
    for topic in (queue, urgent):
        await fill_tasks(target, topic, 1)
    await cli.run(f"queues create {queue} --topic {queue} --topic {urgent} --dead-letters dlq.{queue}")
    await produce_records(target, f"dlq.{queue}", [dead_letter(queue, urgent, 0, b"task")])
    await figures(target, queue, lambda each: each.dead_letters and each.dead_letters.count == 1)
    assert (await cli.run_json("queues replay --topic", queue, queue))["destinations"] == {urgent: 1}


@pytest.mark.cluster
@pytest.mark.long
async def test_a_topic_that_follows_a_moving_topic_gets_the_factor_after_the_move(tmp_path):
    plan = plan_cluster(1, 3, tmp_path)
    settings = {"default.replication.factor": "1", "offsets.topic.num.partitions": "1"}
    async with forked_cluster(plan, settings) as nodes:
        await nodes.start(PATIENCE)
        async with Target(plan.bootstrap, timeout=PATIENCE) as target:
            for address in plan.bootstrap.split(","):
                await settled(address)
            await fill_tasks(target, "images", replicas=2)
            admin = Admin(target.cluster)
            before = (await admin.topic("images")).partitions[0].replicas
            (absent,) = set(target.cluster.brokers).difference(before)
            await nodes.processes[absent].kill()
            await start_moves(target, [PartitionMove("images", 0, before, (before[0], absent))])
            await until(partial(admin.topic, "images"), lambda topic: len(topic.partitions[0].replicas) == 3)
            dead_letters = {DEAD_LETTER_TOPIC: "dlq.resize"}
            planned = await plan_queue(target, "resize", ["images"], ToTime(EARLIEST), dead_letters)
            assert (planned.new_topic_replicas, await admin.factor_to_follow("images")) == (2, 2)


@only_kraft
async def test_each_way_to_a_queue_gives_the_same_settings(cli, target, name):
    async def settings_of(way: str) -> dict[str, str]:
        (group,) = (await describe_configs(target, ConfigScope.GROUP, [f"{name}-{way}"])).resources
        for topic in (f"{name}-{way}", priority_topic(f"{name}-{way}", 1)):
            assert (await Admin(target.cluster).topic_configs(topic))[KEEPS_TASKS] == "true"
        return {key: value.removesuffix(way) for key, value in group.values("group").items()}

    for way in ("command", "worker"):
        await target.client.topic(f"{name}-{way}").create(partitions=1, replicas=1)
        await target.client.topic(f"{name}-{way}").send(b"urgent", priority=1)
    await cli.run(f"queues create {name}-command --topic {name}-command")
    async with target.client.topic(f"{name}-worker").queue(f"{name}-worker"):
        pass
    settings = await settings_of("command")
    assert settings == await settings_of("worker")
    assert (settings["share.isolation.level"], settings[DEAD_LETTER_TOPIC]) == (
        "read_committed",
        f"dlq.{name}-",
    )
    for way in ("command", "worker"):
        await cli.run(f"queues delete {name}-{way} --yes")


@only_kraft
async def test_a_new_queue_keeps_what_somebody_has_chosen(cli, target, queue):
    await cli.run(f"topics create {queue} --config {KEEPS_TASKS}=false")
    await cli.run(f"configs set --group {queue} share.isolation.level=read_uncommitted")
    await cli.run(f"queues create {queue} --topic {queue} --no-dead-letters")
    async with target.client.topic(queue).queue(queue) as opened:
        assert opened.dead_letter is None
    (group,) = (await describe_configs(target, ConfigScope.GROUP, [queue])).resources
    assert group.values()["share.isolation.level"] == "read_uncommitted"
    assert (await Admin(target.cluster).topic_configs(queue))[KEEPS_TASKS] == "false"


@only_kraft
async def test_two_replays_at_once_run_each_task_once(cli, target, queue):
    count = 300
    await cli.run(f"topics create {queue} --partitions 1")
    await cli.run(f"queues create {queue} --topic {queue}")
    letters = [dead_letter(queue, queue, offset, b"%d" % offset) for offset in range(count)]
    await produce_records(target, f"dlq.{queue}", letters)
    plan = await plan_dead_letter_replay(target, queue, keeps_letters=True)
    replays = await asyncio.gather(*(apply_dead_letter_replay(target, plan) for _ in range(2)))
    assert sum(replay.count for replay in replays) == count
    tasks = []

    async def run(task) -> None:
        tasks.append(int(task.value))

    async with target.client.topic(queue).queue(queue, configure=False) as opened:
        await opened.handle(run, concurrency=100, until_end=True)
    assert sorted(tasks) == list(range(count))
