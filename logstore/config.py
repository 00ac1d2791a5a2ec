"""The configuration of one log, with Kafka's names and defaults."""

from functools import cached_property
from typing import Final

import msgspec

from kafkawire.compression import DEFAULT_LIMIT, Compression

UNLIMITED = -1
"""`retention_ms` and `retention_bytes` of a log that is never shortened."""

AS_WHOLE_LOG: Final = -2
"""The local retention that equals the retention of the whole log."""

CODECS = {
    "uncompressed": Compression.NONE,
    "gzip": Compression.GZIP,
    "snappy": Compression.SNAPPY,
    "lz4": Compression.LZ4,
    "zstd": Compression.ZSTD,
}
"""The values of `compression.type`, apart from AS_PRODUCED."""
AS_PRODUCED = "producer"
"""The `compression_type` that keeps the producer's compression."""

LOG_APPEND_TIME: Final = "LogAppendTime"
CREATE_TIME: Final = "CreateTime"

_HOUR_MS = 3_600_000
_DAY_MS = 24 * _HOUR_MS
_INT64_MAX = 2**63 - 1


class LogConfig(msgspec.Struct, frozen=True, dict=True):
    """Settings of one partition's log; sizes in bytes, times in milliseconds.

    Each field is the topic key of the same name with dots for underscores, except `keeps_manifest`,
    `keeps_recovery_checkpoint`, `checksums_epochs`, `shares_cleanings`, `keeps_entries`, `renews_side_files`
    and the brokers' `producer_id_expiration_ms`, `validate_all_records` and `restore_grace_ms`.
    """

    segment_bytes: int = 1_073_741_824
    segment_ms: int = 7 * _DAY_MS
    segment_jitter_ms: int = 0
    segment_index_bytes: int = 10_485_760
    index_interval_bytes: int = 4096
    preallocate: bool = False

    retention_ms: int = 7 * _DAY_MS
    retention_bytes: int = UNLIMITED
    retention_keep_unfinished_tasks: bool = False
    cleanup_policy: str = "delete"
    delete_retention_ms: int = _DAY_MS
    min_compaction_lag_ms: int = 0
    max_compaction_lag_ms: int = _INT64_MAX
    min_cleanable_dirty_ratio: float = 0.5
    file_delete_delay_ms: int = 60_000

    remote_storage_enable: bool = False
    remote_log_copy_disable: bool = False
    remote_log_delete_on_disable: bool = False
    local_retention_ms: int = AS_WHOLE_LOG
    local_retention_bytes: int = AS_WHOLE_LOG

    max_message_bytes: int = 1_048_588
    max_decompressed_message_bytes: int = 2_147_483_639
    compression_type: str = AS_PRODUCED
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    message_timestamp_type: str = CREATE_TIME
    message_timestamp_before_max_ms: int = _INT64_MAX
    message_timestamp_after_max_ms: int = _HOUR_MS

    flush_messages: int = _INT64_MAX
    flush_ms: int = _INT64_MAX
    producer_id_expiration_ms: int = _DAY_MS
    validate_all_records: bool = False
    restore_grace_ms: int = _DAY_MS
    has_single_copy: bool = False
    """Whether the log is opened without another in-sync replica, so that commits will wait for its syncs."""
    keeps_manifest: bool = False
    """Whether the cluster's level allows a manifest (see `logstore.manifest`)."""
    keeps_recovery_checkpoint: bool = False
    """Whether the cluster's level allows a recovery checkpoint (see `logstore.recovery.checkpoint`)."""
    checksums_epochs: bool = False
    """Whether the cluster's level allows a checksum in the leader epoch checkpoint."""
    shares_cleanings: bool = False
    """Whether the cluster's level lets fetches and their replies tell of a log's last cleaning."""
    keeps_entries: bool = False
    """Whether the cluster's level allows entries (see `logstore.segments.entries`)."""
    renews_side_files: bool = False
    """Whether the cluster's level allows the segment's size in `.txncrc`."""

    @property
    def relies_on_syncs(self) -> bool:
        """Whether acknowledgements promise a sync. A recovery then repeats the writes of a failed sync."""
        return self.flush_messages == 1 or self.has_single_copy

    @property
    def deletes(self) -> bool:
        """Whether old segments are deleted by age and size."""
        return "delete" in self.cleanup_policy

    @property
    def offloads(self) -> bool:
        """Whether uploaded records may leave the disk, and stay in the log."""
        return self.remote_storage_enable and not self.remote_log_copy_disable

    @property
    def drops_remote_head(self) -> bool:
        """Whether tiering was switched off. Metadata that only lack the keys delete nothing."""
        return not self.remote_storage_enable and (self.remote_log_delete_on_disable or self.compacts)

    @cached_property
    def decodes_records(self) -> bool:
        """Whether the records of every produced batch are decoded."""
        return self.validate_all_records or self.has_record_rules

    @property
    def has_record_rules(self) -> bool:
        """Whether the topic's own settings require a look at each record."""
        # A batch header has the largest timestamp, but not the smallest.
        limits_age = (
            self.message_timestamp_type == CREATE_TIME and self.message_timestamp_before_max_ms < _INT64_MAX
        )
        return self.compacts or limits_age or self.compression_type != AS_PRODUCED

    @cached_property
    def undecoded_limit(self) -> int:
        """Decompressed bytes up to which a batch is within all limits, whatever its records are."""
        return min(DEFAULT_LIMIT, self.max_decompressed_message_bytes)

    @property
    def compression_level(self) -> int | None:
        """The level for `compression_type`; None if that type has no levels."""
        levels = {
            "gzip": self.compression_gzip_level,
            "lz4": self.compression_lz4_level,
            "zstd": self.compression_zstd_level,
        }
        return levels.get(self.compression_type)

    @property
    def compacts(self) -> bool:
        """Whether offsets may be missing because older records of a key were removed."""
        return "compact" in self.cleanup_policy
