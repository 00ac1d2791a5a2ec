"""The steps that every client runs, and their outcomes on Apache Kafka.

The scripts print these step names. A recording of the same client on Apache Kafka (`interop/recording.py`)
overrides `EXPECTED`.
"""

from collections.abc import Mapping
from types import MappingProxyType

OK = "ok"
UNSUPPORTED = "unsupported"
FAILED = "failed"
MISSING = "missing"
"""An unreported step: the script crashed or timed out first."""

EXPECTED: Mapping[str, str] = MappingProxyType(
    {
        "produce": OK,
        "produce_compressed": OK,
        "idempotent_produce": OK,
        "consume": OK,
        "consume_from_timestamp": OK,
        "group_two_members": OK,
        "rebalance_on_leave": OK,
        "rebalance_on_close_without_leave": OK,
        "static_membership": OK,
        "cooperative_rebalance": OK,
        "next_gen_group": OK,
        "commit_and_resume": OK,
        "transactions_copy": OK,
        "transaction_abort": OK,
        "read_committed": OK,
        "fenced_producer": "PRODUCER_FENCED",
        "create_topic": OK,
        "create_topic_exists": "TOPIC_ALREADY_EXISTS",
        "create_topic_bad_replication": "INVALID_REPLICATION_FACTOR",
        "create_topic_bad_name": "INVALID_TOPIC_EXCEPTION",
        "create_topic_bad_config": "INVALID_CONFIG",
        "create_partitions": OK,
        "create_partitions_fewer": "INVALID_PARTITIONS",
        "describe_cluster": OK,
        "describe_topics": OK,
        "describe_topic_unknown": "UNKNOWN_TOPIC_OR_PARTITION",
        "describe_configs": OK,
        "alter_configs": OK,
        "alter_configs_bad_value": "INVALID_CONFIG",
        "list_offsets": OK,
        "delete_records": OK,
        "list_groups": OK,
        "describe_group": OK,
        "describe_group_unknown": "GROUP_ID_NOT_FOUND",
        "delete_group_nonempty": "NON_EMPTY_GROUP",
        "delete_group": OK,
        "delete_group_unknown": "GROUP_ID_NOT_FOUND",
        "list_transactions": OK,
        "describe_transactions": OK,
        "describe_transaction_unknown": "TRANSACTIONAL_ID_NOT_FOUND",
        "elect_leaders": "ELECTION_NOT_NEEDED",
        "list_reassignments": OK,
        "acls": "SECURITY_DISABLED",
        "quotas": OK,
        "scram": "RESOURCE_NOT_FOUND",
        "delete_topic": OK,
        "delete_topic_unknown": "UNKNOWN_TOPIC_OR_PARTITION",
        "share_two_members": OK,
        "share_release": OK,
        "share_reject": OK,
        "share_delivery_limit": OK,
        "share_close": OK,
        "share_lock_expiry": "INVALID_RECORD_STATE",
        "share_renew": OK,
        "share_record_limit": OK,
        "share_read_committed": OK,
        "share_dead_letter": OK,
        "share_describe_group": OK,
        "share_offsets": OK,
        "share_reset_nonempty": "NON_EMPTY_GROUP",
    }
)
"""The expected outcome of every step, in table order."""

SHARE_STEPS = tuple(step for step in EXPECTED if step.startswith("share_"))
