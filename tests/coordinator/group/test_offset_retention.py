"""An offset lasts as long as its topic's records, unless `offsets.retention.minutes` is set."""

from functools import partial
from uuid import UUID

import pytest

from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.groups.wiring import group_config, kept_ms
from metadata.image import EMPTY_IMAGE
from metadata.records import ConfigRecord, ConfigResourceType, TopicRecord
from metadata.replay import replay
from tests.coordinator.conftest import topic_id

DAY = 86_400
MONTH = {"retention.ms": str(30 * DAY * 1000)}


def configure(host, static, **topics):
    records = [TopicRecord(name, UUID(bytes=topic_id(name))) for name in topics]
    for name, overrides in topics.items():
        records += [ConfigRecord(ConfigResourceType.TOPIC, name, *pair) for pair in overrides.items()]
    host.set_topics(**dict.fromkeys(topics, 1))
    host.topics.kept_ms = partial(kept_ms, BrokerConfiguration(1, static), replay(EMPTY_IMAGE, records, 0))


def host_with(make_groups, static, **topics):
    config = group_config(BrokerConfiguration(1, static))
    host = make_groups(
        offsets_retention_ms=config.offsets_retention_ms,
        longest_offsets_retention_ms=config.longest_offsets_retention_ms,
    )
    configure(host, static, **topics)
    return host


def pass_days(host, days):
    host.pass_time(days * DAY, step=DAY / 2)


@pytest.mark.parametrize("had_member", [False, True])
@pytest.mark.parametrize(
    ("static", "overrides", "days"),
    [
        ({}, {}, 7),
        ({}, {"retention.ms": "1000"}, 7),
        ({}, MONTH, 30),
        ({"log.retention.hours": "480"}, {}, 20),
        ({}, {"retention.ms": str(1000 * DAY * 1000)}, 365),
        ({}, {"retention.ms": "-1"}, 365),
        ({}, {"cleanup.policy": "compact"}, 365),
        ({}, {"cleanup.policy": "compact,delete"} | MONTH, 30),
        ({}, {"retention.keep.unfinished.tasks": "true"}, 365),
        ({"offsets.retention.minutes": "10080"}, MONTH, 7),
        ({"offsets.retention.minutes": "2880"}, {"cleanup.policy": "compact"}, 2),
        ({"offsets.retention.minutes": str(400 * 1440)}, {}, 400),
    ],
)
def test_the_lifetime_of_an_offset(make_groups, had_member, static, overrides, days):
    host = host_with(make_groups, static, t=overrides)
    if had_member:
        host.come("a")
        host.commit(member_id="a", generation=2)
        host.beat("a", -1)
    else:
        host.commit()
    pass_days(host, days - 1)
    assert host.committed() == 1
    pass_days(host, 2)
    assert host.committed() == -1
    assert not host.shard.consumer.groups
    assert not host.shard.classic.groups


def test_each_topic_of_a_group_has_its_own_time(make_groups):
    host = host_with(make_groups, {}, short={}, long=MONTH)
    host.commit("short")
    host.commit("long")
    pass_days(host, 8)
    assert (host.committed("short"), host.committed("long")) == (-1, 1)


@pytest.mark.parametrize(("before", "after", "offset"), [({}, MONTH, 1), ({"retention.ms": "-1"}, {}, -1)])
def test_a_changed_retention_reaches_an_idle_group(make_groups, before, after, offset):
    host = host_with(make_groups, {}, t=before)
    host.commit()
    pass_days(host, 2)
    configure(host, {}, t=after)
    pass_days(host, 8)
    assert host.committed() == offset
