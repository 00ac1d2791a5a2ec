"""The comparison of the brokers' configs."""

import pytest

from kraft.admin.operations.configs.comparison import comparison_of
from kraft.admin.operations.configs.reading import ConfigList, ConfigScope, DescribedConfig, ResourceConfigs


@pytest.mark.parametrize("key", ["controller.quorum.standalone", "controller.quorum.bootstrap.servers"])
def test_brokers_are_meant_to_differ_in_the_keys_that_init_and_join_set(key):
    founder = ResourceConfigs("1", (DescribedConfig(key, "set", "static", None, is_default=False),))
    joiner = ResourceConfigs("2", (DescribedConfig(key, None, "default", None, is_default=True),))
    (difference,) = comparison_of(ConfigList(ConfigScope.BROKER, (founder, joiner))).differences
    assert difference.is_identity
