"""The configuration keys of the bucket and of backups."""

from __future__ import annotations

from typing import Final

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import LONG_MAX, Between, ConfigType, UpdateMode

STORE_URL: Final = "object.storage.url"
BACKUP_INTERVAL: Final = "backup.interval.ms"
BACKUP_RETENTION: Final = "backup.retention.ms"

BUCKET: Final = (
    broker_setting(
        STORE_URL,
        ConfigType.STRING,
        None,
        "Ours. The cluster's bucket and prefix: `s3://`, `gs://`, `az://` or `file://`. Turns backups on.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        BACKUP_INTERVAL,
        ConfigType.LONG,
        30_000,
        "Ours. Time between restore points, while the cluster changes.",
        Between(100, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        BACKUP_RETENTION,
        ConfigType.LONG,
        604_800_000,
        "Ours. How far a restore can go back. The newest restore point always stays.",
        Between(0, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
    ),
)
