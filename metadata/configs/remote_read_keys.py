"""The configuration keys of reads from the bucket."""

from typing import Final

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import LONG_MAX, Between, ConfigType, UpdateMode

CACHE_BYTES: Final = "remote.log.cache.bytes"
LEAST_CACHE_BYTES: Final = 16 << 20
FETCH_WAIT: Final = "remote.fetch.max.wait.ms"
SEARCH_TIMEOUT: Final = "remote.list.offsets.request.timeout.ms"
FETCH_RATE: Final = "remote.log.manager.fetch.max.bytes.per.second"
CONCURRENT_READS: Final = "remote.log.reader.threads"

REMOTE_READS: Final = (
    broker_setting(
        CACHE_BYTES,
        ConfigType.LONG,
        128 << 20,
        "Ours. A broker's memory for records from the bucket. The memory is freed a minute after its use.",
        Between(LEAST_CACHE_BYTES, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        FETCH_WAIT,
        ConfigType.INT,
        500,
        "Longest wait of a fetch for the bucket. The read continues, and serves the next fetch.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        SEARCH_TIMEOUT,
        ConfigType.LONG,
        30_000,
        "Longest wait of a search by time for the bucket, unless the request has a timeout.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        FETCH_RATE,
        ConfigType.LONG,
        LONG_MAX,
        "Limit of the bytes per second that a broker reads from the bucket for clients.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        CONCURRENT_READS,
        ConfigType.INT,
        10,
        "Remote segments that a broker requests at a time. A request takes no thread.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
)
_DEFAULTS: Final = {key.name: key.default for key in REMOTE_READS if isinstance(key.default, int)}


def effective(name: str, value: int) -> int:
    """A value below 1 stands for the default: releases before 0.10.0 accepted any number for these keys."""
    return value if value > 0 else _DEFAULTS[name]
