"""Translates the settings of Java's client, confluent-kafka, aiokafka and kafka-python to keywords.

All names in this module have underscores in place of dots.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

_INT32_MAX: Final = 2**31 - 1

SYNONYMS: Final = {
    # confluent-kafka
    "metadata_broker_list": "bootstrap_servers",
    "queue_buffering_max_ms": "linger_ms",
    "queue_buffering_max_kbytes": "buffer_memory",
    "compression_codec": "compression_type",
    "message_timeout_ms": "delivery_timeout_ms",
    "message_max_bytes": "max_request_size",
    "fetch_wait_max_ms": "fetch_max_wait_ms",
    "fetch_message_max_bytes": "max_partition_fetch_bytes",
    "ssl_ca_location": "ssl_truststore_location",
    "ssl_ca_pem": "ssl_truststore_certificates",
    "ssl_certificate_location": "ssl_keystore_location",
    "ssl_certificate_pem": "ssl_keystore_certificate_chain",
    "ssl_key_pem": "ssl_keystore_key",
    "ssl_endpoint_identification_algorithm": "ssl_check_hostname",
    "sasl_mechanisms": "sasl_mechanism",
    "oauth_cb": "sasl_oauth_token_provider",
    # aiokafka and kafka-python
    "max_batch_size": "batch_size",
    "sasl_plain_username": "sasl_username",
    "sasl_plain_password": "sasl_password",
    "ssl_cafile": "ssl_truststore_location",
    "ssl_certfile": "ssl_keystore_location",
    "ssl_keyfile": "ssl_key_location",
    "ssl_password": "ssl_key_password",
}

_VALUE_SYNONYMS: Final[Mapping[str, Mapping[str, object]]] = {
    "auto_offset_reset": {
        "smallest": "earliest",
        "beginning": "earliest",
        "largest": "latest",
        "end": "latest",
        "error": "none",
    },
    "ssl_endpoint_identification_algorithm": {"https": True, "none": False, "": False},
    "ssl_ca_location": {"probe": None},
    "group_instance_id": {"": None},
    "message_timeout_ms": {"0": _INT32_MAX},
    "delivery_timeout_ms": {"0": _INT32_MAX},
    "batch_size": {"0": 1},  # each record gets a batch of its own
}

_LONG_IN_JAVA: Final = (
    "max_block_ms",
    "metadata_max_age_ms",
    "retry_backoff_max_ms",
    "reconnect_backoff_max_ms",
)
"""Times that Java's programs set to Long.MAX_VALUE for "no limit". They count as 24 days here."""

_WITHOUT_EFFECT = """
    acks request_required_acks enable_idempotence retries message_send_max_retries max_in_flight
    max_in_flight_requests_per_connection socket_timeout_ms socket_keepalive_enable
    socket_nagle_disable socket_connection_setup_timeout_max_ms socket_send_buffer_bytes
    socket_receive_buffer_bytes send_buffer_bytes receive_buffer_bytes receive_message_max_bytes
    client_dns_lookup broker_address_family broker_address_ttl client_rack api_version api_version_request
    api_version_fallback_ms broker_version_fallback batch_num_messages queue_buffering_max_messages
    compression_level sticky_partitioning_linger_ms queued_min_messages queued_max_messages_kbytes
    fetch_min_bytes fetch_error_backoff_ms fetch_queue_backoff_ms check_crcs
    rebalance_timeout_ms
    topic_metadata_refresh_interval_ms metadata_max_idle_ms metadata_recovery_strategy enable_metrics_push
    delivery_report_only_error
    statistics_interval_ms debug log_level log_connection_close logger loop ssl_truststore_type
    ssl_keystore_type sasl_oauthbearer_config sasl_kerberos_kinit_cmd sasl_kerberos_min_time_before_relogin
    sasl_kerberos_ticket_renew_jitter sasl_kerberos_ticket_renew_window_factor
    compression_gzip_level compression_lz4_level compression_zstd_level
    topic_metadata_propagation_max_ms topic_metadata_refresh_fast_interval_ms topic_metadata_refresh_sparse
    metadata_recovery_rebootstrap_trigger_ms metadata_cluster_check_enable bootstrap_resolve_timeout_ms
    metric_reporters metrics_num_samples metrics_recording_level metrics_sample_window_ms
    auto_include_jmx_reporter buffer_memory_allocation_strategy partitioner_adaptive_partitioning_enable
    partitioner_availability_timeout_ms partitioner_rack_aware api_version_request_timeout_ms
    socket_max_fails reconnect_backoff_jitter_ms coordinator_query_interval_ms enable_sparse_connections
    queue_buffering_backpressure_threshold message_copy_max_bytes log_queue log_thread_name
    client_software_name client_software_version ssl_keymanager_algorithm ssl_trustmanager_algorithm
    sasl_login_connect_timeout_ms sasl_login_read_timeout_ms sasl_login_retry_backoff_ms
    sasl_login_retry_backoff_max_ms sasl_login_refresh_buffer_seconds sasl_login_refresh_min_period_seconds
    sasl_login_refresh_window_factor sasl_login_refresh_window_jitter
"""
WITHOUT_EFFECT: Final = frozenset(_WITHOUT_EFFECT.split())
"""Settings that tune another client's internals, or ask for less than this client guarantees."""

FIXED: Final = {
    "partitioner": r"murmur2(_random)?",
    "enable_ssl_certificate_verification": r"true",
    "ssl_protocol": r"tls(v1\.[23])?",
    "ssl_enabled_protocols": r"(tlsv1\.3 *, *)?tlsv1\.2( *, *tlsv1\.3)?",
    "partitioner_ignore_keys": r"false",
    "interceptor_classes": r"",
    "sasl_client_callback_handler_class": r".*\.iam(client|oauthbearerlogin)callbackhandler",
    "sasl_login_callback_handler_class": r".*\.iamoauthbearerlogincallbackhandler",
    "sasl_oauthbearer_method": r"default",
    "enable_auto_offset_store": r"true|1",
    "enable_partition_eof": r"false|0",
    "exclude_internal_topics": r"true|1",
    "consumer_timeout_ms": r"inf|-1|200",  # 200 is aiokafka's default, and ends no loop there
    "group_remote_assignor": r"uniform",
    "partition_assignment_strategy": r".*(roundrobin|sticky).*",
}
"""Settings that are accepted with the values that describe this client, as lower-case patterns."""

ADVICE: Final = {
    r"(key|value)_(de)?serializer": "Give the topic its types: topic(name, key=…, value=…)",
    r"(error|stats|throttle)_cb|on_(delivery|commit)": "Calls return their results and raise their errors",
    r"metrics_collector": "The client reports its metrics to OpenTelemetry. See docs/sdk/telemetry.md",
    r"interceptor_classes": "Java's classes cannot run here. Remove the setting",
    r"partitioner(_class|_ignore_keys)?": (
        "Keys are hashed as in Java, by murmur2. "
        "To choose, pass partition= in the SDK, or --partitioner to `kraft produce` and `kraft replay`"
    ),
    r"enable_auto_offset_store": (
        "A record counts as handled when the loop asks for the next. If that is acceptable, remove the "
        "setting. Otherwise use records.handle(…), or set enable_auto_commit=False and call "
        "records.commit(offsets)"
    ),
    r"enable_partition_eof|consumer_timeout_ms": "Use records.poll(…) or records.handle(…, until_end=True)",
    r"exclude_internal_topics": "Patterns skip internal topics. Read an internal topic by name",
    r"partition_assignment_strategy|group_remote_assignor": (
        "A group may give the same partition number of two topics to different members. "
        "If that is acceptable, remove the setting. Otherwise use read(group=None, partitions=…)"
    ),
    r"schema_registry_.*|basic_auth_.*": "Pass the registry's settings to kraft.SchemaRegistry",
    r"sasl_(oauthbearer|login)_.*": "Pass a function that returns tokens as sasl_oauth_token_provider",
    r"sasl_kerberos_name": "Set sasl_kerberos_service_name and sasl_kerberos_domain_name",
    r"enable_ssl_.*|ssl_(crl|cipher|protocol|enabled).*": "Pass your own ssl.SSLContext as ssl_context",
}
"""Patterns of settings that are refused, because ignoring them would change a program's meaning."""


def translated(name: str, value: object, others: Mapping[str, object]) -> Iterator[tuple[str, object]]:
    """Yield the keywords and values that a setting stands for. `others` is the setting's dictionary."""
    match name, value:
        case "bootstrap_servers" | "metadata_broker_list", list() | tuple() as servers:
            value = ",".join(map(str, servers))
        case "queue_buffering_max_kbytes", _ if str(value).isdecimal():
            value = int(str(value)) * 1024
        case _ if name in _LONG_IN_JAVA and _exceeds_int32(value):
            value = _INT32_MAX
        case "oauth_cb", _ if callable(value):
            value = partial(value, others.get("sasl.oauthbearer.config"))
        case "sasl_oauth_token_provider", _ if hasattr(value, "token"):
            if hasattr(value, "extensions") and (extensions := value.extensions()):
                yield "sasl_extensions", extensions
            value = value.token
        case _ if name in _VALUE_SYNONYMS:
            value = _VALUE_SYNONYMS[name].get(str(value).lower(), value)
    if value is not None:
        yield SYNONYMS.get(name, name), value


def takes_tokens_from_aws(settings: Mapping[str, object]) -> bool:
    """Whether the settings name the class with which a Java client signs OAUTHBEARER's tokens for MSK."""
    return any(
        str(name).endswith("class") and str(value).endswith(".IAMOAuthBearerLoginCallbackHandler")
        for name, value in settings.items()
    )


def parse_extensions(text: str) -> dict[str, str]:
    """The SASL extensions of librdkafka's form, such as `logicalCluster=a,pool=b`."""
    pairs = (pair.partition("=") for pair in text.split(",") if pair.strip())
    return {name.strip(): value.strip() for name, _, value in pairs}


def _exceeds_int32(value: object) -> bool:
    try:
        return float(str(value)) > _INT32_MAX
    except ValueError:
        return False
