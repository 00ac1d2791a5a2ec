"""The configuration keys of the bucket and of backups."""

import re
from collections.abc import Callable
from typing import Final

import msgspec

from metadata.configs.node_keys import broker_setting
from metadata.configs.store_urls import StoreUrl
from metadata.configs.types import LONG_MAX, Between, ConfigType, ConfigValue, UpdateMode
from metadata.levels import Level

STORE_PREFIX: Final = "object.storage."
STORE_URL: Final = "object.storage.url"
STORE_ENDPOINT: Final = "object.storage.endpoint"
STORE_REGION: Final = "object.storage.region"
ACCESS_KEY: Final = "object.storage.access.key"
ACCESS_SECRET: Final = "object.storage.access.secret"
STORE_OPTIONS: Final = "object.storage.options"
SECRETS_KEY: Final = "object.storage.secrets.key"
BACKUP_INTERVAL: Final = "backup.interval.ms"
COPY_RATE: Final = "remote.log.manager.copy.max.bytes.per.second"
BACKUP_RETENTION: Final = "backup.retention.ms"
LAST_ROUND_TIMEOUT: Final = "backup.last.round.timeout.ms"
VERIFY_INTERVAL: Final = "backup.verify.interval.ms"
VERIFY_BYTES: Final = "backup.verify.bytes"
KEEP_PERIODS: Final = {
    "hourly": "hours",
    "daily": "days",
    "weekly": "weeks",
    "monthly": "months",
    "yearly": "years",
}
_KEEP_KEYS: Final = {
    "hourly": "backup.keep.hourly",
    "daily": "backup.keep.daily",
    "weekly": "backup.keep.weekly",
    "monthly": "backup.keep.monthly",
    "yearly": "backup.keep.yearly",
}

SHORTEST_SECRETS_KEY: Final = 16


def keep_key(period: str) -> str:
    """The key of the schedule for one of the KEEP_PERIODS."""
    return _KEEP_KEYS[period]


def parse_options(text: str) -> dict[str, str]:
    """The pairs of `object.storage.options`. A value may have commas. Raises ValueError."""
    pairs = [pair.partition("=") for pair in re.split(r",(?=\s*\w+=)", text) if pair]
    if not all(equals and name.strip().isidentifier() for name, equals, _ in pairs):
        raise ValueError("Write the options as name=value,name=value")
    return {name.strip().lower(): value.strip() for name, _, value in pairs}


def check_endpoint(text: str) -> None:
    """Raise ValueError unless the text is the URL of a server."""
    found = re.fullmatch(r"(?a)https?://(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?(?:/[\w./-]*)?", text)
    if found is None or int(found[1] or 0) > 65535:
        raise ValueError("Write the endpoint as https://host or http://host:port, without credentials")


def _check_word(text: str) -> None:
    if not re.fullmatch(r"[!-~]+", text):
        raise ValueError("Value must be ASCII, without spaces")


def _check_secrets_key(text: str) -> None:
    if len(text) < SHORTEST_SECRETS_KEY:
        raise ValueError(f"Use {SHORTEST_SECRETS_KEY} characters or more, as from `openssl rand -hex 32`")


class _Parsed(msgspec.Struct, frozen=True):
    """An empty text, or a text for which `parse` raises no ValueError."""

    parse: Callable[[str], object]

    def problem(self, value: ConfigValue) -> str | None:
        try:
            if value:
                self.parse(str(value))
        except ValueError as error:
            return str(error)
        return None

    def __str__(self) -> str:
        return ""


BUCKET: Final = (
    broker_setting(
        STORE_URL,
        ConfigType.STRING,
        None,
        "Ours. The cluster's bucket and prefix: `s3://`, `gs://`, `az://` or `file://`. Turns backups on.",
        _Parsed(StoreUrl.parse),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        STORE_ENDPOINT,
        ConfigType.STRING,
        None,
        "Ours. The URL of the store's server, unless it is the cloud's own.",
        _Parsed(check_endpoint),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        STORE_REGION,
        ConfigType.STRING,
        None,
        "Ours. The region of an S3 bucket.",
        _Parsed(_check_word),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        ACCESS_KEY,
        ConfigType.STRING,
        None,
        "Ours. S3's access key id, or Azure's account name.",
        _Parsed(_check_word),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        ACCESS_SECRET,
        ConfigType.PASSWORD,
        None,
        "Ours. S3's secret access key, Azure's account key, or the JSON key of a Google service account.",
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    # Options can name files and programs of a broker, so no client may set them.
    broker_setting(
        STORE_OPTIONS,
        ConfigType.PASSWORD,
        None,
        "Ours. Further options of the library obstore, as `name=value,name=value`.",
        _Parsed(parse_options),
    ),
    broker_setting(
        SECRETS_KEY,
        ConfigType.PASSWORD,
        None,
        "Ours. Encrypts users and other secrets in the bucket. Without the key, backups lack them.",
        _Parsed(_check_secrets_key),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        BACKUP_INTERVAL,
        ConfigType.LONG,
        30_000,
        "Ours. Time between restore points, while the cluster changes.",
        Between(100, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        LAST_ROUND_TIMEOUT,
        ConfigType.LONG,
        5_000,
        "Ours. How long the deletion of a topic, or a stop, waits for the upload of the last records.",
        Between(0, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.CHECKED_BACKUPS,
    ),
    broker_setting(
        COPY_RATE,
        ConfigType.LONG,
        LONG_MAX,
        "Limit of each broker's uploads of records to the bucket.",
        Between(1, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        BACKUP_RETENTION,
        ConfigType.LONG,
        604_800_000,
        "Ours. How far a restore can go back. The newest restore point always stays.",
        Between(0, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.BUCKET,
    ),
    broker_setting(
        VERIFY_INTERVAL,
        ConfigType.LONG,
        21_600_000,
        "Ours. Time between the brokers' own checks that the bucket has each object of the newest catalog.",
        Between(100, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.CHECKED_BACKUPS,
    ),
    broker_setting(
        VERIFY_BYTES,
        ConfigType.LONG,
        256 << 20,
        "Ours. Bytes of records that each of these checks downloads and verifies. "
        "The next check continues from there.",
        Between(0, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        since=Level.CHECKED_BACKUPS,
    ),
    *(
        broker_setting(
            keep_key(period),
            ConfigType.INT,
            0,
            f"Ours. Keeps the first restore point of each of this many {unit}, beyond `backup.retention.ms`.",
            Between(0, 1000),
            update=UpdateMode.CLUSTER_WIDE,
            since=Level.CHECKED_BACKUPS,
        )
        for period, unit in KEEP_PERIODS.items()
    ),
)

STORE_KEYS: Final = tuple(key.name for key in BUCKET if key.name.startswith(STORE_PREFIX))
