"""The output of `kraft cluster` for given states of a cluster."""

import pytest
from msgspec.structs import replace

from cli.commands.cluster.cluster import STATUSES, cluster_view
from cli.terminal.tables import render
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.cluster.survey import Survey, Unknown
from kraft.admin.operations.errors import FailureKind
from kraft.client.admin import Quorum, RegisteredBroker, Voter
from kraft.client.cluster import CachedTopic, Partition

Capture = pytest.CaptureFixture[str]
NOW = 5_000_000
ONE = RegisteredBroker(1, "one", 9092, "r1", False)
TWO = RegisteredBroker(2, "two", 9092, None, False)


def print_survey(survey: Survey, *, styled: bool = False) -> int:
    overview = overview_of(survey)
    print(render(cluster_view(overview), styled=styled), end="")
    return STATUSES[overview.health]


def quorum(silent_ms: int = 50) -> Quorum:
    voters = Voter(102, 50, NOW, NOW), Voter(101, 48, NOW, NOW), Voter(103, 50, 0, NOW - silent_ms)
    return Quorum(102, 9, 50, voters, (Voter(1, 49, -1), Voter(2, -1, -1)))


def orders(leader: int, *isr: int) -> list[CachedTopic]:
    return [CachedTopic("orders", False, (Partition(0, leader, 4, (2, 1), isr, ()),))]


HEALTHY = Survey("abc", (ONE, TWO), {}, quorum(), orders(1, 1, 2), {})
TWO_REFUSES = {"unreachable": {2: "connection refused"}}
TWO_FENCED = {"brokers": (ONE, replace(TWO, fenced=True))}
NO_QUORUM = {"quorum": Unknown("timed out")}


def test_a_half_upgraded_cluster_shows_the_known_versions(capsys: Capture) -> None:
    print_survey(replace(HEALTHY, versions={2: "0.2.0", 101: "0.3.0"}))
    last = [line.split()[-1] for line in capsys.readouterr().out.splitlines()[2:10] if line]
    assert last == ["version", "-", "0.2.0", "version", "0.3.0", "-", "-"]


def test_a_healthy_cluster_shows_the_spread_of_leaders(capsys: Capture) -> None:
    assert print_survey(HEALTHY) == 0
    assert capsys.readouterr().out.splitlines() == [
        "cluster abc",
        "",
        "broker  state  address   rack  leads  preferred  replicas  in sync  behind",
        "1       up     one:9092  r1    1      0          1         1        1",
        "2       up     two:9092  -     0      1          1         1        -",
        "",
        "controller  state   epoch  log end  behind",
        "101         voter   -      48       2",
        "102         active  9      50       0",
        "103         voter   -      50       0",
        "",
        "1 topic, 1 partition, 0 under-replicated",
        "",
        "healthy",
    ]


@pytest.mark.parametrize(
    ("changes", "status", "expected"),
    [
        ({"quorum": quorum(silent_ms=999)}, 0, "103 voter - 50 0"),
        ({"quorum": quorum(silent_ms=1000)}, 3, "103 down - - -"),
        (NO_QUORUM, 4, "unavailable: no quorum: timed out."),
        ({"quorum": Unknown("ZooKeeper", FailureKind.UNSUPPORTED)}, 0, "healthy"),
        ({"quorum": Unknown("no ACL", FailureKind.DENIED)}, 0, "healthy"),
        (TWO_FENCED, 3, "degraded: broker 2 is fenced"),
        (TWO_REFUSES, 3, "broker 2 is unreachable: connection refused."),
        (TWO_FENCED | TWO_REFUSES, 3, "2 down two:9092"),
        (TWO_REFUSES | NO_QUORUM, 4, "writes with acks=all fail"),
        (TWO_REFUSES | {"topics": orders(2, 1, 2)}, 4, "1 partition without a reachable leader"),
        (TWO_REFUSES, 3, "1 topic, 1 partition, 0 under-replicated"),
        (NO_QUORUM, 4, "1 partition, replication unknown without a quorum"),
        ({"topics": orders(-1)}, 4, "orders 0 none 4 2,1 none"),
        ({"topics": orders(1, 1)}, 3, "reads and writes still work"),
        ({"topics": orders(1, 1), "min_isr": {"orders": 2}}, 4, "writes with acks=all fail"),
        ({"topics": Unknown("timed out")}, 3, "cannot list the partitions: timed out."),
    ],
)
def test_a_problem_is_named_and_sets_the_exit_status(
    capsys: Capture, changes: dict[str, object], status: int, expected: str
) -> None:
    assert print_survey(replace(HEALTHY, **changes)) == status
    assert expected in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("terminal", [False, True])
@pytest.mark.parametrize("rack", ["[eu-west-1a]", "[/a]", ":smile:", "long " * 40])
def test_names_are_shown_to_the_letter(capsys: Capture, rack: str, terminal: bool) -> None:
    print_survey(
        replace(HEALTHY, brokers=(replace(ONE, host="2001:db8::a:b:1", rack=rack),)), styled=terminal
    )
    assert f"[2001:db8::a:b:1]:9092  {rack}" in capsys.readouterr().out


def test_learners_are_listed_with_the_controllers(capsys: Capture) -> None:
    learner = replace(Voter(104, 45, NOW, NOW), listeners=(("CONTROLLER", "four", 9093),))
    grown = replace(quorum(), observers=(*quorum().observers, learner))
    assert print_survey(Survey("id", (ONE, TWO), {}, grown, [], {})) == 0
    rows = [row.split() for row in capsys.readouterr().out.splitlines() if "learner" in row]
    assert rows == [["104", "learner", "-", "45", "5"]]
