"""The commands that describe nodes, and the watcher, on both kinds of cluster."""

import pytest

from kraft.admin.operations.watching.watcher import ClusterWatcher
from tests.admin.support import only_apache


def test_nodes_have_their_roles(cli):
    nodes = cli.json("cluster", status=None)["nodes"]
    assert [each["roles"] for each in nodes] == [["broker", "controller"], ["broker"], ["broker"]]
    assert cli("brokers list -o name").stdout == "1\n2\n3\n"
    assert "broker, controller (active)" in cli("brokers describe 1").stdout
    assert cli.json("quorum")["leader_id"] == 1
    assert "0 of 1 controller" in cli("quorum").stdout


def test_log_dirs_have_the_replicas_of_a_topic(cli, name):
    cli("topics create -p 1 --replication-factor 3", name)
    cli("produce", name, input="x" * 500)
    (directory,) = cli.json("log-dirs --broker 2 --topic", name)["directories"]
    assert (directory["broker"], [each["topic"] for each in directory["replicas"]]) == (2, [name])
    assert directory["total"] > directory["size"] > 0
    assert cli("log-dirs --replicas --topic", name).stdout.count(name) == 3


def test_the_controller_validates_a_feature_level(cli):
    listed = cli.json("features list")
    assert listed["releases"] == [[1, 2, 3]]
    feature = max(listed["features"], key=lambda each: each["level"])
    assert feature["min_level"] <= feature["level"] <= feature["max_level"]
    assert "already" in cli("features upgrade --to", feature["level"], feature["name"]).stdout
    assert "INVALID_UPDATE_VERSION" in cli("features upgrade --to 999", feature["name"], status=1).stderr
    assert "Did you mean" in cli("features downgrade --to 0", feature["name"][1:], status=1).stderr


@only_apache
def test_a_feature_is_turned_off_and_on(cli):
    def level() -> int | None:
        return {each["name"]: each["level"] for each in cli.json("features list")["features"]}.get(
            "streams.version"
        )

    if level() != 1:
        pytest.skip("this version has no feature that the other tests can do without")
    cli("features downgrade streams.version --to 0")
    assert level() == 1
    cli("features downgrade streams.version --to 0 --execute")
    assert level() == 0
    cli("features upgrade streams.version --execute")
    assert level() == 1


def test_the_doctor_finds_a_risky_topic_and_no_fault_of_sound_nodes(cli, name):
    cli("topics create --replication-factor 1", name)
    found = {each["rule"]: each for each in cli.json("doctor --observe 0", status=None)["findings"]}
    assert name in found["one-replica"]["subjects"]
    assert not found.keys() & {
        "no-quorum",
        "dead-address",
        "mixed-versions",
        "old-metadata-version",
        "clock-skew",
    }


@pytest.mark.parametrize(
    ("command", "status", "reason"),
    [
        ("brokers describe 9", 1, "kraft brokers list"),
        ("brokers unregister 2", 1, "is running"),
        ("log-dirs --broker 9", 1, "down or unknown"),
        ("elect --partition 0", 2, "Pass --topic"),
        ("elect --topic absent-topic", 1, "does not exist"),
        ("doctor --observe soon", 2, "not a duration"),
        ("configs get --broker 9", 1, "down or unknown"),
        ("configs get --cluster --broker 1", 2, "several kinds"),
        ("configs set retention.ms=1", 2, "no resource"),
        ("configs set --cluster log.retension.ms=1", 2, "Did you mean 'log.retention.ms'?"),
        ("configs set --broker 1 node.id=4", 1, "restart"),
        ("reassign plan --replication-factor 2", 2, "Pass --topic"),
        ("reassign plan --throttle 0", 2, "never finish"),
        ("reassign apply absent.json", 2, "no such file"),
    ],
)
def test_a_mistake_gets_one_line(cli, command, status, reason):
    (line,) = cli(command, status=status).stderr.splitlines()
    assert reason in line


async def test_the_watcher_measures_rates_and_lag(cli, target, name):
    await cli.run("topics create -p 1", name)
    await cli.run("groups reset --to end --execute --topic", name, name)
    watcher = ClusterWatcher(target)
    await watcher.current()
    await target.client.topic(name).send_many([b"x"] * 5)
    await watcher.refresh()
    (rate,) = watcher.traffic.topic_rates[name]
    assert rate.bytes_per_second > rate.records_per_second > 0
    assert [each.lag for each in watcher.traffic.group_lags[name]] == [0, 5]
