"""A cache of resolved settings keeps no outdated configs in memory."""

import sys

from kraft.server.broker.monitoring.subscriptions import MetricsSubscriptions
from metadata.configs.keys import ConfigLayers
from metadata.configs.share_settings import KnownShareSettings
from metadata.image import ConfigResource, ConfigsImage, MetadataImage
from metadata.records import ConfigResourceType

SUBSCRIPTION = ConfigResource(ConfigResourceType.CLIENT_METRICS, "all")


def test_a_cache_follows_the_configs_without_holding_them():
    configs = ConfigsImage({SUBSCRIPTION: {"metrics": "*"}})
    references = sys.getrefcount(configs)
    subscriptions = MetricsSubscriptions()
    queues = KnownShareSettings(lambda *_: ConfigLayers())
    assert subscriptions.of(configs) == [{"metrics": "*"}]
    settings = queues.of(MetadataImage(configs=configs), "workers")
    assert queues.of(MetadataImage(configs=configs), "workers") is settings
    assert sys.getrefcount(configs) == references
    assert subscriptions.of(configs.changed({SUBSCRIPTION: {}})) == []
