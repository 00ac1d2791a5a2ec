"""All views of a cluster with a dead broker agree, and nodes show their marks."""

import ssl

import pytest
from msgspec.structs import replace

from cli.commands.cluster.cluster import cluster_view, health_label
from cli.terminal.tables import render
from kraft.admin.operations.cluster.overview import overview_of, with_marks
from kraft.admin.operations.cluster.survey import NodeMarks, _unknown
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.doctor.findings import Evidence
from kraft.client.admin import Voter
from kraft.client.security.tls import handshake_failure
from kraft.testing import Cluster
from tests.admin.cluster.states import NOW, brokers, orders, quorum, survey
from tests.admin.top.seat import top

TOPICS = [
    replace(orders(count=50, isr=(1, 2))[0], name="__consumer_offsets", internal=True),
    replace(orders((3,), 5, leader=-1, isr=())[0], name="single"),
    *orders(count=2, isr=(1,)),
    replace(orders((1, 2), 3)[0], name="sound"),
]
OVERVIEW = overview_of(survey(brokers=brokers(fenced=True), unreachable={3: "refused"}, topics=TOPICS))


def test_the_symptoms_and_the_doctor_have_the_numbers_of_the_totals():
    expected = {
        "5 of 60 partitions without a reachable leader: reads and writes fail.",
        "57 partitions under-replicated: reads and writes still work in 52 of them.",
    }
    assert (OVERVIEW.under_replicated, OVERVIEW.offline) == (57, 5)
    assert expected <= {each.text for each in OVERVIEW.symptoms}
    assert expected <= {each.summary for each in apply_rules(Evidence(OVERVIEW, "b1:9092", topics=TOPICS))}


def test_an_untrusted_broker_has_one_remedy_with_the_key_of_the_file():
    refusal = ssl.SSLCertVerificationError()
    refusal.verify_code = 20
    refusal.verify_message = "unable to get local issuer certificate"
    reason = _unknown(handshake_failure(refusal, "b3:9092")).reason
    symptoms = overview_of(survey(unreachable={3: reason})).symptoms
    (text,) = (each.text for each in symptoms if each.text.startswith("broker 3"))
    assert text.endswith("as ssl.truststore.location.")


def test_a_cluster_is_partly_unavailable_while_some_partitions_work():
    assert health_label(OVERVIEW).text == "partly unavailable"
    assert health_label(overview_of(survey(topics=orders(leader=-1)))).text == "unavailable"


def test_a_dead_replica_is_told_from_a_slow_replica():
    assert {(each.lagging, each.down) for each in OVERVIEW.lagging if each.topic == "orders"} == {
        ((2, 3), (3,))
    }


def test_the_topics_of_users_come_first_and_an_internal_topic_takes_one_line():
    lines = render(cluster_view(OVERVIEW), styled=False).splitlines()
    first = lines.index("4 topics, 60 partitions, 57 under-replicated (with 1 internal topic)") + 2
    assert [line.split()[0] for line in lines[first : first + 7]] == ["single"] * 5 + ["orders"] * 2
    assert lines[first + 7 : first + 9] == [
        "__consumer_offsets: 50 partitions affected, 0 of them offline",
        "",
    ]


def test_a_cluster_with_a_full_disk_is_not_healthy():
    healthy = overview_of(survey(topics=orders()))
    marks = NodeMarks(full_disks={1: 0, 2: 1})
    full = with_marks(healthy, marks)
    assert (healthy.health_text, full.health_text) == ("healthy", "partly unavailable")
    assert [each.text.partition(":")[0] for each in full.symptoms] == ["broker 2 has 1 full disk"]
    assert with_marks(full, marks) == full
    assert with_marks(full, NodeMarks()) == healthy


def test_learners_are_nodes():
    listeners = (("CONTROLLER", "host", 9093),)
    learners = (Voter(each, 45, NOW, at, None, listeners) for each, at in ((3, NOW), (104, NOW), (105, 0)))
    overview = overview_of(survey(quorum=replace(quorum(), observers=(Voter(1, 50, NOW), *learners))))
    assert [(each.node_id, each.roles, each.state) for each in overview.nodes if each.learner] == [
        (3, ("broker", "controller"), "up"),
        (104, ("controller",), "up"),
        (105, ("controller",), "down"),
    ]


@pytest.mark.long
@pytest.mark.cluster
async def test_top_shows_a_drained_broker_and_a_full_disk(offline_cli):
    with Cluster(brokers=2) as cluster:
        address = cluster.bootstrap_servers
        async with top(address, "nodes") as seat:
            await seat.sees(r"2 +broker\S* +up ")
            await offline_cli.run("brokers drain 2 -b", address)
            await seat.sees(r"2 +broker\S* +up, drained ")
            await offline_cli.run(f"configs set --broker 1 log.dir.reserve.bytes={2**60} -b", address)
            await seat.sees(r"1 +broker\S* +up, disk full ")
        assert "up, disk full" in (await offline_cli.run("brokers list -b", address)).stdout
