"""Declares every setting. Type checkers read these types, and `parsing` checks values against them."""

from os import PathLike
from ssl import SSLContext
from typing import Annotated, Literal, TypedDict

from msgspec import Meta

from kraft.client.security.options import TokenFunction
from kraft.sdk.telemetry.providers import Telemetry

_INT32_MAX = 2**31 - 1

Count = Annotated[int, Meta(gt=0, le=_INT32_MAX)]
Timeout = Annotated[float, Meta(gt=0, le=_INT32_MAX)]
Delay = Annotated[float, Meta(ge=0, le=_INT32_MAX)]
Identifier = Annotated[str, Meta(min_length=1, max_length=8000)]
FilePath = str | PathLike[str]

OffsetResetName = Literal["earliest", "latest", "none"] | str
"""A name, or a duration like `by_duration:PT1H`."""


class ProducerSettings(TypedDict, total=False):
    """Settings for sending. Sizes are bytes."""

    batch_size: Count
    linger_ms: Delay
    buffer_memory: Annotated[int, Meta(gt=0)]
    compression_type: Literal["none", "gzip", "snappy", "lz4", "zstd"]
    delivery_timeout_ms: Timeout
    allow_auto_create_topics: bool
    max_block_ms: Delay
    max_request_size: Count
    transactional_id: Identifier
    transaction_timeout_ms: Timeout


class ConsumerSettings(TypedDict, total=False):
    """Settings for reading. Each reader can override the client's values."""

    group_id: Identifier
    group_instance_id: Identifier
    group_protocol: Literal["classic", "consumer"]
    auto_offset_reset: OffsetResetName
    enable_auto_commit: bool
    auto_commit_interval_ms: Delay
    isolation_level: Literal["read_committed", "read_uncommitted"]
    session_timeout_ms: Timeout
    heartbeat_interval_ms: Timeout
    max_poll_interval_ms: Timeout
    max_poll_records: Count
    fetch_max_bytes: Count
    fetch_max_wait_ms: Delay
    max_partition_fetch_bytes: Count
    metadata_max_age_ms: Timeout
    default_api_timeout_ms: Timeout
    drain_timeout_ms: Delay
    close_timeout_ms: Timeout
    cleanup_timeout_ms: Timeout


class SecuritySettings(TypedDict, total=False):
    """Settings for TLS and SASL. Locations are PEM, PKCS12 or JKS files; certificates and keys are PEM."""

    security_protocol: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
    ssl_context: SSLContext
    ssl_truststore_location: FilePath
    ssl_truststore_password: str
    ssl_truststore_certificates: str
    ssl_keystore_location: FilePath
    ssl_keystore_password: str
    ssl_keystore_certificate_chain: str
    ssl_keystore_key: str
    ssl_key_location: FilePath
    ssl_key_password: str
    ssl_check_hostname: bool
    sasl_mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI", "AWS_MSK_IAM"]
    sasl_username: Identifier
    sasl_password: Identifier
    sasl_jaas_config: str
    sasl_oauth_token_provider: TokenFunction
    sasl_aws_region: str
    sasl_kerberos_service_name: str
    sasl_kerberos_domain_name: str
    sasl_kerberos_keytab: FilePath
    sasl_kerberos_principal: str
    sasl_extensions: dict[str, str]


class ClientSettings(ProducerSettings, ConsumerSettings, SecuritySettings, total=False):
    """All settings of a client. The keyword for Kafka's `linger.ms` is `linger_ms`."""

    bootstrap_servers: str
    client_id: Annotated[str, Meta(max_length=8000)]
    telemetry: bool | Telemetry
    request_timeout_ms: Timeout
    socket_connection_setup_timeout_ms: Timeout
    connections_max_idle_ms: Annotated[float, Meta(ge=-1)]
    retry_backoff_ms: Delay
    retry_backoff_max_ms: Delay
    reconnect_backoff_ms: Delay
    reconnect_backoff_max_ms: Delay
