"""The configuration keys with which a new cluster begins as a backup."""

from typing import Final

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import INT_MAX, LONG_MAX, Between, ConfigType, UpdateMode

RESTORE_URL: Final = "restore.url"
RESTORE_POINT: Final = "restore.point"
RESTORE_BROKERS: Final = "restore.min.brokers"
WITHOUT_SECRETS: Final = "restore.without.secrets"
WITHOUT_SECURITY: Final = "restore.without.security"
NEW_AUTHORITY: Final = "restore.new.authority"
SKIP_DAMAGED: Final = "restore.skip.damaged.topics"
RESTORE_GRACE: Final = "restore.grace.ms"

RESTORE: Final = (
    broker_setting(
        RESTORE_URL,
        ConfigType.STRING,
        None,
        "Ours. `--restore`: the backup with which a new cluster begins. "
        "The setting may stay after the restore.",
    ),
    broker_setting(
        RESTORE_POINT,
        ConfigType.STRING,
        None,
        "Ours. `--at`: a time, or the number of a restore point. By default the newest complete point.",
    ),
    broker_setting(
        RESTORE_BROKERS,
        ConfigType.INT,
        1,
        "Ours. The brokers that a restore waits for before it places the topics; at least `--processes`.",
        Between(1, INT_MAX),
    ),
    broker_setting(
        WITHOUT_SECRETS,
        ConfigType.BOOLEAN,
        False,
        "Ours. Restores without the backup's users, tokens and other secrets, and so without their key.",
    ),
    broker_setting(
        WITHOUT_SECURITY,
        ConfigType.BOOLEAN,
        False,
        "Ours. Restores a cluster that had logins or ACLs onto nodes that do not check them.",
    ),
    broker_setting(
        NEW_AUTHORITY,
        ConfigType.BOOLEAN,
        False,
        "Ours. With `--secure`, makes a new certificate authority instead of keeping that of the backup.",
    ),
    broker_setting(
        SKIP_DAMAGED,
        ConfigType.LIST,
        (),
        "Ours. Topics that are restored without the records of damaged or missing objects.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        RESTORE_GRACE,
        ConfigType.LONG,
        86_400_000,
        "Ours. Time after a topic's restore in which no record expires by age; at most its `retention.ms`.",
        Between(0, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
    ),
)
