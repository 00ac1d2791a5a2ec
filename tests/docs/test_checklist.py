"""The checklist for production and `kraft doctor` ask for the same things."""

import re

import pytest
from msgspec.structs import replace

from kafkawire.frequent.client_versions import BrokerVersions
from kafkawire.private.backups import BackupStatus
from kraft.admin.operations.cluster.certificates import BrokerCertificate
from kraft.admin.operations.cluster.features import feature_list
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory
from kraft.admin.operations.cluster.overview import overview_of
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.doctor.findings import Evidence
from tests.admin.cluster.states import brokers, orders, quorum, survey
from tests.docs.snippets import ROOT

DAY_MS = 86_400_000
GIB = 1 << 30
TWO_RACKS = tuple(replace(broker, rack=rack) for broker, rack in zip(brokers(), "aab", strict=True))


def release(newest_fetch=17, cluster_version=11):
    versions = BrokerVersions(0, ((1, 4, newest_fetch),), (("cluster.version", cluster_version),))
    versions.supported_features = (("cluster.version", 1, 11),)
    return versions


def topic_config(key, value):
    return {"orders": {"min.insync.replicas": "2", key: value}}


def disk(percent_used):
    return [BrokerDirectory(1, "/data", 0, 100 * GIB, (100 - percent_used) * GIB)]


def cluster(state=None, **changes):
    """The evidence of a cluster that just meets the checklist, apart from the changes."""
    state = state or survey(brokers=TWO_RACKS)
    prepared = Evidence(
        overview_of(state),
        "b1:9092",
        unreachable=state.unreachable,
        topics=state.topics,
        configs=topic_config("unclean.leader.election.enable", "false"),
        directories=disk(percent_used=85),
        features=feature_list({1: release(), 2: release()}),
        certificates=[BrokerCertificate(1, "CN=b1", 31 * DAY_MS)],
        authorizers={1: True, 2: True, 3: True},
    )
    return replace(prepared, **changes)


BREACHES = {
    "one-controller": cluster(survey(quorum=quorum(size=1))),
    "even-quorum": cluster(survey(quorum=quorum(size=2))),
    "one-replica": cluster(survey(topics=orders((1,)))),
    "min-isr-loses-data": cluster(configs=topic_config("min.insync.replicas", "1")),
    "min-isr-blocks-writes": cluster(configs=topic_config("min.insync.replicas", "3")),
    "unclean-elections": cluster(configs=topic_config("unclean.leader.election.enable", "true")),
    "one-rack": cluster(survey(brokers=TWO_RACKS, topics=orders((1, 2)))),
    "dead-address": cluster(survey(unreachable={3: "refused"})),
    "loopback-address": cluster(survey(brokers=brokers(host="localhost"))),
    "disk-full": cluster(directories=disk(percent_used=86)),
    "clock-skew": cluster(clock_skew_ms=60_000),
    "no-authorizer": cluster(authorizers={1: True, 2: False}),
    "certificate-expires": cluster(certificates=[BrokerCertificate(1, "CN=b1", 29 * DAY_MS)]),
    "backup-missing": cluster(backup=BackupStatus("s3://logs/shop")),
    "backup-lacks-secrets": cluster(backup=BackupStatus("s3://logs/shop", lacks_secrets=True)),
    "mixed-versions": cluster(features=feature_list({1: release(), 2: release(newest_fetch=18)})),
    "upgrade-not-finalized": cluster(features=feature_list({1: release(cluster_version=10)})),
}


def test_the_checklist_names_the_findings_that_are_provoked_here() -> None:
    page = (ROOT / "docs/production.md").read_text(encoding="utf-8")
    last_cells = re.findall(r"\| ([^|]*) \|$", page, re.MULTILINE)
    assert set(re.findall(r"`(.*?)`", " ".join(last_cells))) == set(BREACHES)


def test_a_cluster_that_meets_the_checklist_has_no_finding() -> None:
    assert apply_rules(cluster()) == ()


@pytest.mark.parametrize("rule", BREACHES)
def test_the_doctor_finds_each_breach_of_the_checklist(rule: str) -> None:
    assert rule in {finding.rule for finding in apply_rules(BREACHES[rule])}


def test_the_doctor_leaves_brokers_security_and_the_backup_to_the_reader() -> None:
    lone_broker = survey(brokers=brokers()[:1], quorum=quorum(size=1), topics=orders((1,)))
    bare = cluster(lone_broker, configs={}, certificates=(), authorizers={1: False}, backup=BackupStatus())
    assert apply_rules(bare) == ()
