"""Each rule of the doctor on given evidence. Each next step is run on a real cluster."""

from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.frequent.client_versions import BrokerVersions
from kafkawire.private.clients import UnsupportedClient
from kafkawire.private.disks import DamagedLog, DamagedRange, ReplicaDamage, ReplicaName, TruncatedLog
from kafkawire.private.load import BrokerLoad, LoopLoad
from kraft.admin.console.api.advice import without_flags
from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.cluster.certificates import BrokerCertificate
from kraft.admin.operations.cluster.diagnosis import CONSEQUENCES
from kraft.admin.operations.cluster.features import feature_list
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.cluster.survey import Unknown
from kraft.admin.operations.doctor.client_rules import membership_changes
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.doctor.findings import MAX_COMMAND_TOPICS, Evidence, topic_flags
from kraft.admin.operations.groups.listing import GroupDetails, PartitionLag
from kraft.admin.operations.groups.members import GroupMember, Roster
from kraft.admin.operations.groups.progress import with_offsets
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.topics.damage import compare_replicas
from kraft.admin.operations.transactions.hanging import PartitionTransaction
from tests.admin.cluster.states import NO_QUORUM, brokers, orders, quorum, survey

HEALTHY = survey()
GROUP = GroupDetails("-orders 'eu'", "classic", "Stable", 1, lag=10_001)
RACKS = tuple(replace(each, rack=rack) for each, rack in zip(brokers(), "aab", strict=True))
THREE_RACKS = (*RACKS, replace(RACKS[2], node_id=4, host="b4", rack="c"))
ONE_MACHINE = tuple(replace(each, machine=1) for each in brokers())
THROTTLED = {"orders": {"leader.replication.throttled.replicas": "0:1"}}
GIB = 1 << 30
TRUNCATED = TruncatedLog("/d/orders-0.cut-stray", "orders", 0, 9)


def evidence(state=HEALTHY, **details: Any) -> Evidence:
    return Evidence(
        overview_of(state),
        "b1:9092",
        lacks_quorum=state.lacks_quorum,
        unreachable=state.unreachable,
        topics=state.topics,
        **details,
    )


def release(versions=((1, 4, 17),), level=25, feature="metadata.version") -> BrokerVersions:
    response = BrokerVersions(0, versions, ((feature, level),))
    response.supported_features = ((feature, 7, 25),)
    return response


def min_isr(value: int) -> dict[str, dict[str, str]]:
    return {"orders": {"min.insync.replicas": str(value)}}


def group_with(**marks: Any) -> GroupDetails:
    return with_offsets(GROUP, [PartitionLag("orders", 0, 5, 9, 4, **marks)])


INTACT = ReplicaDamage(ReplicaName("orders", bytes(16), 0), 9)
SHORT = replace(INTACT, end_offset=3)
DAMAGED = replace(INTACT, ranges=(DamagedRange(3, 5),))
BARRED = replace(DAMAGED, is_barred=True)


def damage(*replicas: ReplicaDamage) -> Evidence:
    """The replicas are those of brokers 1, 2 and 3. Broker 1 leads."""
    answers = dict(enumerate(replicas, 1))
    directories = [
        BrokerDirectory(broker, "/d", 0, None, None, damaged=(DamagedLog("orders", 0, 3, 5),))
        for broker, each in answers.items()
        if each.ranges
    ]
    return evidence(
        directories=directories, damage=[compare_replicas("orders", orders()[0].partitions[0], answers)]
    )


CASES = [
    ("critical no-quorum", evidence(survey(quorum=NO_QUORUM))),
    ("warning controller-down", evidence(survey(quorum=quorum(down=103)))),
    (
        "warning broker-overloaded",
        evidence(loads={1: BrokerLoad(LoopLoad(30_000, 1, {}, {}, True), 0, 0, {})}),
    ),
    ("warning memory-over-limit", evidence(loads={1: BrokerLoad(None, 0, 0, {}, True, GIB, 2 * GIB)})),
    ("note uncompiled-kernels", evidence(loads={1: BrokerLoad(None, 0, 0, {}, False)})),
    ("note cleaner-behind", evidence(loads={1: BrokerLoad(None, GIB, 3_600_000, {})})),
    (
        "note slow-coordinator-load",
        evidence(loads={1: BrokerLoad(None, 0, 0, {"__consumer_offsets": 20_000})}),
    ),
    ("note even-quorum", evidence(survey(quorum=quorum(size=2)))),
    ("note one-controller", evidence(survey(quorum=quorum(size=1)))),
    ("warning broker-fenced", evidence(survey(brokers=brokers(fenced=True)))),
    ("warning broker-down", evidence(survey(brokers=brokers()[:2]))),
    ("critical dead-address", evidence(survey(unreachable={3: "refused"}))),
    ("critical dead-address", evidence(survey(brokers=brokers(host="b1")))),
    ("note loopback-address", evidence(survey(brokers=brokers(host="localhost")))),
    (
        "warning mixed-versions",
        evidence(features=feature_list({1: release(), 2: release(versions=((1, 4, 18),))})),
    ),
    (
        "note old-metadata-version",
        evidence(features=feature_list({1: release(level=21)})),
    ),
    (
        "note upgrade-not-finalized",
        evidence(features=feature_list({1: release(level=21, feature="cluster.version")})),
    ),
    ("critical disk-failed", evidence(directories=[BrokerDirectory(1, "/d", 0, None, None, "offline")])),
    ("note disk-cordoned", evidence(directories=[BrokerDirectory(1, "/d", 0, None, None, is_cordoned=True)])),
    ("note disk-full", evidence(directories=[BrokerDirectory(1, "/d", 0, 100 * GIB, 14 * GIB)])),
    ("warning disk-full", evidence(directories=[BrokerDirectory(1, "/d", 0, 100 * GIB, 0)])),
    ("critical disk-at-reserve", evidence(directories=[BrokerDirectory(1, "/d", 0, GIB, 0, is_full=True)])),
    (
        "note stray-logs",
        evidence(directories=[BrokerDirectory(1, "/d", 0, GIB, GIB, strays=2, stray_size=9)]),
    ),
    ("warning replica-damaged", damage(DAMAGED, BARRED, INTACT)),
    ("warning replica-damaged", damage(DAMAGED, DAMAGED, replace(INTACT, ranges=(DamagedRange(5, 6),)))),
    ("warning replica-damaged", damage(DAMAGED, SHORT)),
    ("critical replica-damaged", damage(BARRED, DAMAGED, INTACT)),
    ("critical records-damaged", damage(DAMAGED, DAMAGED, DAMAGED)),
    ("critical records-damaged", damage(BARRED, SHORT, SHORT)),
    (
        "warning records-cut",
        evidence(
            directories=[BrokerDirectory(1, "/d", 0, GIB, GIB, strays=1, stray_size=9, cuts=(TRUNCATED,))]
        ),
    ),
    ("warning clock-skew", evidence(clock_skew_ms=-60_000)),
    ("warning certificate-expires", evidence(certificates=[BrokerCertificate(1, "CN=b1", 29 * 86_400_000)])),
    ("warning no-authorizer", evidence(authorizers={1: True, 2: False})),
    (
        "warning acl-never-matches",
        evidence(acls=[Acl("User:a", "topic", "*", "prefixed", "deny", "read", "*")]),
    ),
    (
        "note acl-never-matches",
        evidence(acls=[Acl("User:a", "group", "a,b", "literal", "allow", "read", "*")]),
    ),
    ("note future-timestamps", evidence(future_topics=["orders"])),
    ("critical offline", evidence(survey(topics=orders(leader=-1, isr=(1,))))),
    ("critical under-min-isr", evidence(survey(topics=orders(isr=(1,)), min_isr={"orders": 2}))),
    ("warning under-replicated", evidence(survey(topics=orders(isr=(1, 2))))),
    ("note one-replica", evidence(survey(topics=orders((1,))), configs=min_isr(1))),
    ("note min-isr-loses-data", evidence(configs=min_isr(1))),
    ("note min-isr-blocks-writes", evidence(configs=min_isr(3))),
    ("note min-isr-blocks-writes", evidence(survey(topics=orders((1, 2))), configs=min_isr(2))),
    ("note unclean-elections", evidence(configs={"orders": {"unclean.leader.election.enable": "true"}})),
    ("note uneven-leaders", evidence(survey(topics=orders(leader=2)))),
    ("note uneven-replicas", evidence(survey(topics=orders(count=12)))),
    ("note one-rack", evidence(survey(brokers=RACKS, topics=orders((1, 2))))),
    ("note few-racks", evidence(survey(brokers=THREE_RACKS, topics=orders((1, 2, 3))))),
    ("note stale-throttles", evidence(configs=THROTTLED)),
    ("critical hanging-transaction", evidence(hanging=[PartitionTransaction("orders", 0, 1, 7, 1, 0, 0, 0)])),
    ("warning group-lags", evidence(groups=[GROUP])),
    ("warning group-stuck", evidence(groups=[group_with(stuck=True)])),
    ("note group-behind", evidence(groups=[group_with(member_ids=("m",), lag_ms=600_000)])),
    ("warning group-missed-records", evidence(groups=[group_with(deleted=90)])),
    ("warning group-beyond-end", evidence(groups=[group_with(beyond_end=7)])),
    ("note group-stopped", evidence(groups=[replace(GROUP, state="Empty")])),
    (
        "warning client-unsupported",
        evidence(unsupported_clients=[UnsupportedClient("a", "h", "Fetch 3", "")]),
    ),
    ("warning group-flaps", evidence(rebalances={GROUP.group_id: 3})),
]


@pytest.mark.parametrize(("expected", "given"), CASES, ids=[each for each, _ in CASES])
def test_a_problem_gives_its_finding_and_no_other(expected, given):
    assert [f"{each.severity} {each.rule}" for each in apply_rules(given)] == [expected]


@pytest.mark.parametrize(
    "given",
    [
        evidence(configs=min_isr(2), clock_skew_ms=900, groups=[replace(GROUP, lag=50)], rebalances={"g": 2}),
        evidence(features=feature_list({1: release(), 2: release(versions=((1, 4, 17), (71, 0, 0)))})),
        evidence(
            survey(brokers=brokers()[:1], topics=orders((1,), 50), quorum=quorum(size=1)), configs=min_isr(1)
        ),
        evidence(
            survey(topics=orders(isr=(1, 2))),
            configs=THROTTLED,
            moves=[PartitionMove("orders", 0, (1, 2), (1, 3))],
        ),
        evidence(survey(brokers=ONE_MACHINE, topics=orders((1,)), quorum=quorum(size=1)), configs=min_isr(1)),
    ],
    ids=["healthy", "optional API", "single node", "reassigning", "one machine"],
)
def test_a_sound_cluster_has_no_finding(given):
    assert apply_rules(given) == ()


@pytest.mark.parametrize(
    ("acl", "in_use"),
    [
        (Acl("User:a,b", "topic", "t", "literal", "deny", "read", "*"), {"users": ["a,b"]}),
        (
            Acl("User:a", "transactional-id", "x|y", "literal", "deny", "write", "*"),
            {"transactional_ids": ["x|y"]},
        ),
    ],
)
def test_an_odd_name_that_is_in_use_is_no_finding(acl, in_use):
    assert [finding.rule for finding in apply_rules(evidence(acls=[acl]))] == ["acl-never-matches"]
    assert apply_rules(evidence(acls=[acl], **in_use)) == ()


def test_the_autopilot_is_left_to_spread_the_replicas():
    given = evidence(survey(brokers=RACKS, topics=orders((1, 2), 50)), has_autopilot=True)
    found = {each.rule: each.command for each in apply_rules(given)}
    assert found["one-rack"] == "kraft autopilot"
    found = {
        each.rule: each.command
        for each in apply_rules(evidence(survey(topics=orders((1, 2), 50)), has_autopilot=True))
    }
    assert found["uneven-replicas"] == "kraft autopilot"


@pytest.mark.parametrize(
    ("members", "epoch", "changes"), [("a", 1, 0), ("abcd", 4, 1), ("b", None, 2), ("a", 5, 4)]
)
def test_members_that_start_together_are_one_change(members, epoch, changes):
    before, after = (
        Roster("Stable", members=tuple(GroupMember(each, None, "", "", {}) for each in names), epoch=number)
        for names, number in (("a", 1), (members, epoch))
    )
    assert membership_changes(before, after) == changes


THIRD_DOWN = {"brokers": brokers(fenced=True), "unreachable": {3: "refused"}}
FOLLOWS_WELL = [replace(orders((3, 2))[0], name="other")]


@pytest.mark.parametrize(
    ("state", "rule", "advice", "command"),
    [
        (
            survey(unreachable={1: "timed out"}),
            "offline",
            "This machine cannot reach broker 1",
            "brokers list",
        ),
        (
            survey(topics=orders(isr=(1,))),
            "under-replicated",
            "Broker 1 has no follower",
            "brokers describe 1",
        ),
        (
            survey(topics=orders((1, 2), isr=(1,)) + FOLLOWS_WELL),
            "under-replicated",
            "Broker 1 has no follower",
            "brokers describe 1",
        ),
        (
            survey(topics=orders(isr=(1, 2))),
            "under-replicated",
            "The cluster is in contact with broker 3",
            "topics",
        ),
        (survey(topics=orders(isr=(1,)), **THIRD_DOWN), "under-replicated", "Start broker 3,", "topics"),
        (
            survey(topics=orders((3, 1), leader=-1, isr=()), **THIRD_DOWN),
            "offline",
            "Start broker 3,",
            "elect",
        ),
        (
            survey(topics=orders((3,), leader=-1, isr=()), **THIRD_DOWN),
            "offline",
            "Start broker 3,",
            "brokers",
        ),
        (
            survey(topics=orders((3, 1), leader=-1, isr=()), brokers=brokers(fenced=True)),
            "offline",
            "Check the network from broker 3",
            "brokers list",
        ),
    ],
    ids=[
        "the client's path is broken",
        "no follower reaches the leader",
        "the only follower keeps up elsewhere",
        "one follower lags",
        "one follower is down and one lags",
        "only a stale replica is left",
        "no replica is left",
        "the last leader runs",
    ],
)
def test_the_advice_names_the_broker_at_fault_and_risks_no_record_without_need(state, rule, advice, command):
    (finding,) = (each for each in apply_rules(evidence(state)) if each.rule in CONSEQUENCES)
    assert finding.rule == rule
    assert finding.advice.startswith(advice)
    assert finding.command.startswith(f"kraft {command}")
    assert ("unclean" in finding.advice) == (command == "elect")


@pytest.mark.parametrize(
    "changes", [THIRD_DOWN, {"unreachable": {3: "timed out"}}], ids=["down", "unreachable"]
)
def test_an_absent_broker_is_no_reason_to_require_fewer_replicas(changes):
    findings = apply_rules(evidence(survey(topics=orders((1, 2)), **changes), configs=min_isr(2)))
    (finding,) = (each for each in findings if each.rule == "min-isr-blocks-writes")
    assert "min.insync.replicas=1" not in finding.command


def test_no_advice_needs_a_command_line() -> None:
    unlisted = evidence(survey(topics=Unknown("timed out")))
    findings = apply_rules(replace(unlisted, topics=()))
    findings += tuple(finding for _, given in CASES for finding in apply_rules(given))
    texts = [each.advice for each in findings] + [each.text for each in unlisted.overview.symptoms]
    assert [without_flags(each) for each in texts] == texts
    assert without_flags("Check --topic. Or see `kraft top --help`.") == "Or see `kraft top --help`."


def test_unknown_moves_make_no_throttle_stale() -> None:
    assert not apply_rules(evidence(configs=THROTTLED, knows_moves=False))


def test_replicas_that_this_machine_cannot_reach_are_not_said_to_run() -> None:
    leaderless = orders((2, 3), leader=-1, isr=(2, 3))
    state = survey(quorum=NO_QUORUM, topics=leaderless, unreachable={2: "refused", 3: "refused"})
    (finding,) = (each for each in apply_rules(evidence(state)) if each.rule == "offline")
    assert finding.advice.startswith("This machine cannot reach brokers 2 and 3")


def test_a_command_names_few_topics():
    assert topic_flags(map(str, range(99))).count("--topic") == MAX_COMMAND_TOPICS


@pytest.mark.parametrize("count", [12, MAX_COMMAND_TOPICS + 1])
def test_a_command_covers_its_whole_finding_or_says_that_it_does_not(count):
    names = [f"t{number}x" for number in range(count)]
    shapes = orders((1,)), orders(), orders((1, 2)), orders((3, 1), leader=-1, isr=())
    groups = [replace(group_with(stuck=True, deleted=1, beyond_end=1), group_id=each) for each in names]
    rules = set()
    for (shape,) in shapes:
        given = evidence(
            survey(topics=[replace(shape, name=each) for each in names]),
            configs={
                each: {"min.insync.replicas": "3", "unclean.leader.election.enable": "true"} for each in names
            },
            future_topics=names,
            groups=[replace(each, lag=20_000) for each in groups],
            rebalances=dict.fromkeys(names, 3),
            hanging=[PartitionTransaction(each, 0, 1, 7, 1, 0, 0, 0) for each in names],
        )
        for finding in apply_rules(given):
            if covered := sum(each in finding.command for each in names):
                rules.add(finding.rule)
                assert (covered < count) == (f"covers {covered} of the {count} " in finding.advice), finding
                assert finding.rule != "one-replica" or covered == min(count, MAX_COMMAND_TOPICS)
    assert len(rules) == 11


@pytest.mark.long
async def test_each_next_step_runs(own, offline_cli):
    await own.start({each: {"broker.rack": "a"} for each in (1, 2, 3)})
    await offline_cli.run("topics create orders --replication-factor 3")
    await offline_cli.run("groups reset --topic orders --to end --execute --", GROUP.group_id)
    absent = {"hanging-transaction": "no open transaction", "old-metadata-version": "does not exist"}
    for finding in {each.command: each for _, given in CASES for each in apply_rules(given)}.values():
        result = await offline_cli.run(
            finding.command.removeprefix("kraft "), status=int(finding.rule in absent)
        )
        assert absent.get(finding.rule, "") in result.stderr


def test_displaced_leaders_may_mean_a_broker_that_the_others_cannot_reach():
    (finding,) = apply_rules(evidence(survey(topics=orders(leader=2))))
    assert "network from the other brokers" in finding.advice


@pytest.mark.parametrize("has_one", [True, False])
def test_brokers_that_agree_about_the_authorizer_are_no_finding(has_one):
    assert apply_rules(evidence(authorizers=dict.fromkeys((1, 2, 3), has_one))) == ()


def test_a_certificate_with_more_than_a_month_left_is_no_finding():
    assert apply_rules(evidence(certificates=[BrokerCertificate(1, "CN=b1", 31 * 86_400_000)])) == ()


def test_a_leader_that_cannot_lead_is_named():
    for others in (INTACT, SHORT):
        (barred,), (leading,) = (apply_rules(damage(each, others, others)) for each in (BARRED, DAMAGED))
        assert ["keeps broker 1 from leading" in each.summary for each in (barred, leading)] == [True, False]


def test_a_broker_that_a_repair_may_wait_for_is_named():
    (waiting,) = apply_rules(damage(BARRED, SHORT))
    (answered,) = apply_rules(damage(BARRED, SHORT, INTACT))
    assert ["Broker 3 did not answer" in each.summary for each in (waiting, answered)] == [True, False]


def test_a_range_that_no_replica_can_repair_is_lost_although_others_have_its_offsets():
    """As in a compacted topic whose replicas are damaged in different places."""
    name = DAMAGED.replica
    partition = orders()[0].partitions[0]
    elsewhere = ReplicaDamage(name, DAMAGED.end_offset, (DamagedRange(0, 1),))

    def lost(*others, is_refused):
        leader = ReplicaDamage(name, DAMAGED.end_offset, (DamagedRange(3, 5, is_refused=is_refused),))
        found = compare_replicas("orders", partition, dict(enumerate((leader, *others), 1)))
        return [(each.start_offset, each.end_offset, each.broker) for each in found.lost]

    assert lost(elsewhere, elsewhere, is_refused=True) == [(3, 5, 1)]
    assert lost(elsewhere, elsewhere, is_refused=False) == lost(elsewhere, INTACT, is_refused=True) == []
