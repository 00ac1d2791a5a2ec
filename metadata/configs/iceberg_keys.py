"""The topic keys of Iceberg tables. Kafka has none of them."""

from typing import Final

from metadata.configs.types import LONG_MAX, Between, ConfigKey, ConfigType
from metadata.levels import Level

ICEBERG_ENABLE: Final = "iceberg.enable"
COMMIT_INTERVAL: Final = "iceberg.commit.interval.ms"
ROW_RETENTION: Final = "iceberg.retention.ms"
MAX_LAG: Final = "iceberg.max.lag.ms"
DEBEZIUM: Final = "iceberg.debezium.enable"
LATEST_SCHEMA: Final = "iceberg.latest.schema.enable"

ICEBERG: Final = (
    ConfigKey(
        ICEBERG_ENABLE,
        ConfigType.BOOLEAN,
        False,
        "Writes the topic's committed records, the old records too, to an Iceberg table in the bucket.",
        since=Level.ICEBERG,
    ),
    ConfigKey(
        COMMIT_INTERVAL,
        ConfigType.LONG,
        30_000,
        "Time between two commits of the table.",
        Between(100, LONG_MAX),
        since=Level.ICEBERG,
    ),
    ConfigKey(
        ROW_RETENTION,
        ConfigType.LONG,
        -1,
        "Age of a record at which its row is deleted; -1 keeps rows for ever.",
        Between(-1, LONG_MAX),
        since=Level.ICEBERG,
    ),
    ConfigKey(
        MAX_LAG,
        ConfigType.LONG,
        86_400_000,
        "Time for which the topic's retention waits for a table that is behind.",
        Between(0, LONG_MAX),
        since=Level.ICEBERG,
    ),
    ConfigKey(
        DEBEZIUM,
        ConfigType.BOOLEAN,
        False,
        "Opens Debezium's envelopes, so that the table has the current rows of the database's table.",
        since=Level.ICEBERG,
    ),
    ConfigKey(
        LATEST_SCHEMA,
        ConfigType.BOOLEAN,
        False,
        "Decodes a value that has no schema id with the latest schema of `TOPIC-value`, and not as JSON.",
        since=Level.ICEBERG,
    ),
)
