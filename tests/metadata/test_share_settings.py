"""The keys of share groups, and the feature `share.version`."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.keys import ConfigLayers, group_key, parse_value, validate_group_configs
from metadata.configs.share_settings import ShareSettings, share_settings
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, SHARE_VERSION, level_of, require_share_groups

LOCK = "share.record.lock.duration.ms"


def test_the_defaults_are_those_of_the_keys():
    assert share_settings(ConfigLayers()) == ShareSettings()


def test_a_groups_keys_win_within_the_bounds_of_the_broker():
    own = {
        LOCK: "1000",
        "share.auto.offset.reset": "by_duration:P1DT0.5S",
        "share.redelivery.backoff.ms": "90000",
    }
    wide = {"group.share.min.record.lock.duration.ms": "1000"}
    validate_group_configs(own, wide)
    with pytest.raises(KafkaError, match=r"group\.share\.min\.record\.lock"):
        validate_group_configs(own, {})
    found = share_settings(ConfigLayers(own, static=wide))
    assert (found.record_lock_duration_ms, found.auto_offset_reset) == (1000, 86_400_500)
    assert found.redelivery_backoff_max_ms == 90_000
    assert share_settings(ConfigLayers(own)).record_lock_duration_ms == 15_000


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(
            ("share.auto.offset.reset", each)
            for each in ("none", "by_duration:", "by_duration:-PT1S", "PT1S")
        ),
        ("share.isolation.level", "committed"),
        ("share.redelivery.backoff.ms", "-1"),
        ("errors.deadletterqueue.topic.name", "__consumer_offsets"),
        (LOCK, "999"),
    ],
)
def test_bad_values(name, text):
    with pytest.raises(KafkaError, match=name):
        parse_value(group_key(name), text)


@pytest.mark.parametrize(
    ("features", "advice"),
    [
        ({CLUSTER_VERSION: 5}, "needs cluster.version 6"),
        ({CLUSTER_VERSION: 6, SHARE_VERSION: 0}, "share.version 0"),
    ],
)
def test_share_groups_are_off_below_their_level_or_on_request(features, advice):
    with pytest.raises(KafkaError, match=advice) as refused:
        require_share_groups(MetadataImage(features=features))
    assert refused.value.code is ErrorCode.UNSUPPORTED_VERSION


def test_share_groups_come_with_their_level():
    assert level_of(MetadataImage(features={CLUSTER_VERSION: 6}), SHARE_VERSION) == 2
