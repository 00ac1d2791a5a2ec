"""Turns settings into the options of `kraft.client`. A missing setting keeps the option's default."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kraft.client.cluster import ClusterOptions
from kraft.client.retries import RetryPolicy
from kraft.sdk.settings.keywords import ClientSettings, SecuritySettings

if TYPE_CHECKING:  # each function imports its part, so that a first connection loads no producer or consumer
    from kraft.client.consuming.fetcher import FetchOptions
    from kraft.client.consuming.membership import GroupOptions
    from kraft.client.producing.lanes import ProducerOptions

SLOW_METADATA_TIMEOUT = 10.0
"""Seconds for the metadata of a distant or busy cluster, unless `request_timeout_ms` is given."""
SECURED_CONNECT_TIMEOUT = 10.0
"""Kafka's default, in seconds. TLS and SASL add up to five round trips to a new connection."""


def given_options(settings: Mapping[str, Any], **keywords: str) -> dict[str, Any]:
    """Map each option to the value of its keyword, if that was given. Milliseconds become seconds."""
    return {
        option: settings[keyword] / 1000 if keyword.endswith("_ms") else settings[keyword]
        for option, keyword in keywords.items()
        if keyword in settings
    }


def cluster_options(settings: ClientSettings) -> ClusterOptions:
    """The options of connections. Reads certificates, and raises SettingsError."""
    options = given_options(
        settings,
        client_id="client_id",
        request_timeout="request_timeout_ms",
        connect_timeout="socket_connection_setup_timeout_ms",
        max_idle="connections_max_idle_ms",
    )
    if settings.keys() & SecuritySettings.__annotations__.keys():
        from kraft.sdk.settings.security import security_of

        options = {"connect_timeout": SECURED_CONNECT_TIMEOUT, "security": security_of(settings), **options}
    slow = options.get("request_timeout", SLOW_METADATA_TIMEOUT)
    usual = ClusterOptions()
    return ClusterOptions(
        slow_metadata_timeout=slow,
        retry=_retry_policy(usual.retry, settings, "retry_backoff"),
        reconnect=_retry_policy(usual.reconnect, settings, "reconnect_backoff"),
        logs_events=True,
        **options,
    )


def _retry_policy(usual: RetryPolicy, settings: ClientSettings, name: str) -> RetryPolicy:
    """The policy from a pair of settings for the first and the longest pause."""
    given = given_options(settings, first=f"{name}_ms", longest=f"{name}_max_ms")
    first = given.get("first", usual.first)
    return RetryPolicy(first, max(first, usual.brief), given.get("longest", max(first, usual.longest)))


def producer_options(settings: ClientSettings) -> ProducerOptions:
    """The options of batching and delivery."""
    from kafkawire.compression import Compression
    from kraft.client.producing.lanes import ProducerOptions

    return ProducerOptions(
        compression=Compression[settings.get("compression_type", "none").upper()],
        **given_options(
            settings,
            batch_size="batch_size",
            request_size="max_request_size",
            linger="linger_ms",
            buffer_size="buffer_memory",
            delivery_timeout="delivery_timeout_ms",
            metadata_max_age="metadata_max_age_ms",
        ),
    )


def fetch_options(settings: ClientSettings) -> FetchOptions:
    """The options of fetching."""
    from kraft.client.consuming.fetcher import FetchOptions

    return FetchOptions(
        committed_only=settings.get("isolation_level") == "read_committed",
        **given_options(
            settings,
            max_bytes="fetch_max_bytes",
            partition_max_bytes="max_partition_fetch_bytes",
            max_wait="fetch_max_wait_ms",
        ),
    )


def group_options(settings: ClientSettings, group: str) -> GroupOptions:
    """The options of a group's member."""
    from kraft.client.consuming.membership import GroupOptions

    return GroupOptions(
        group,
        **given_options(
            settings,
            instance_id="group_instance_id",
            session_timeout="session_timeout_ms",
            rebalance_timeout="max_poll_interval_ms",
            heartbeat_interval="heartbeat_interval_ms",
            commit_timeout="default_api_timeout_ms",
            metadata_max_age="metadata_max_age_ms",
        ),
    )
