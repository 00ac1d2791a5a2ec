"""The permission of every request, as in Kafka's `KafkaApis` and `ControllerApis`.

The dispatcher does not start while a request lacks its row. A handler never sees a refused request or item,
unless its row says `InHandler`.
"""

from collections.abc import Mapping
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kraft.server.broker.access import changes, refusals
from kraft.server.broker.access.declarations import (
    EachItem,
    InHandler,
    OpenToAll,
    Permission,
    WholeRequest,
    either,
    on_cluster,
    on_group,
    on_transaction,
)
from kraft.server.broker.access.items import cluster, configs, groups, offsets, records, topics, transactions
from kraft.server.broker.shares.groups import permissions as shares

_MEMBER: Final = (on_group(AclOperation.READ),)
_PRODUCER: Final = (on_transaction(),)
_DESCRIBE: Final = (on_cluster(AclOperation.DESCRIBE),)
_ALTER: Final = (on_cluster(AclOperation.ALTER),)
_DESCRIBE_CONFIGS: Final = (on_cluster(AclOperation.DESCRIBE_CONFIGS),)
_ALTER_CONFIGS: Final = (on_cluster(AclOperation.ALTER_CONFIGS),)

OFFSET_COMMITS: Final = WholeRequest(_MEMBER, offsets.refuse_commit, then=offsets.offset_commit)
"""The checks of OffsetCommit's general path."""

PERMISSIONS: Final[Mapping[ApiKey, Permission]] = {
    # records
    ApiKey.PRODUCE: InHandler("takes bytes; needs WRITE on the transactional id, and on each topic"),
    ApiKey.FETCH: InHandler("takes bytes; needs READ on each topic, at each read of a waiting fetch"),
    ApiKey.LIST_OFFSETS: EachItem(records.list_offsets),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: EachItem(records.offset_for_leader_epoch),
    ApiKey.DELETE_RECORDS: EachItem(records.delete_records),
    # topics
    ApiKey.CREATE_TOPICS: EachItem(topics.create_topics),
    ApiKey.DELETE_TOPICS: EachItem(topics.delete_topics),
    ApiKey.CREATE_PARTITIONS: EachItem(topics.create_partitions),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: EachItem(topics.describe_topic_partitions),
    ApiKey.ELECT_LEADERS: WholeRequest(_ALTER, refusals.elect_leaders, changes.elections),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: WholeRequest(
        _ALTER, refusals.alter_reassignments, changes.reassignments
    ),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: WholeRequest(_DESCRIBE, refusals.list_reassignments),
    ApiKey.ALTER_REPLICA_LOG_DIRS: WholeRequest(_ALTER, refusals.alter_log_dirs, changes.log_dirs),
    ApiKey.DESCRIBE_LOG_DIRS: WholeRequest(_DESCRIBE, refusals.plain),
    # groups
    ApiKey.FIND_COORDINATOR: EachItem(groups.find_coordinator),
    ApiKey.JOIN_GROUP: WholeRequest(_MEMBER, refusals.join_group),
    ApiKey.SYNC_GROUP: WholeRequest(_MEMBER, refusals.sync_group),
    ApiKey.HEARTBEAT: InHandler("takes bytes; needs READ on the group"),
    ApiKey.LEAVE_GROUP: WholeRequest(_MEMBER, refusals.plain),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: WholeRequest(
        _MEMBER, refusals.consumer_heartbeat, then=groups.subscription
    ),
    ApiKey.DESCRIBE_GROUPS: EachItem(groups.describe_groups),
    ApiKey.CONSUMER_GROUP_DESCRIBE: EachItem(groups.consumer_group_describe),
    ApiKey.LIST_GROUPS: EachItem(groups.list_groups),
    ApiKey.DELETE_GROUPS: EachItem(groups.delete_groups),
    ApiKey.OFFSET_COMMIT: InHandler("takes bytes; needs OFFSET_COMMITS"),
    ApiKey.OFFSET_FETCH: EachItem(offsets.offset_fetch),
    ApiKey.OFFSET_DELETE: WholeRequest(
        (on_group(AclOperation.DELETE),), refusals.plain, then=offsets.offset_delete
    ),
    # share groups
    ApiKey.SHARE_GROUP_HEARTBEAT: WholeRequest(_MEMBER, refusals.plain, then=shares.subscription),
    ApiKey.SHARE_GROUP_DESCRIBE: EachItem(shares.describe),
    ApiKey.SHARE_FETCH: InHandler("takes bytes; needs READ on the group and each topic, at each acquisition"),
    ApiKey.SHARE_ACKNOWLEDGE: InHandler("takes bytes; needs READ on the group, and on each topic"),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: EachItem(shares.describe_offsets),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: WholeRequest(_MEMBER, refusals.plain, then=shares.alter_offsets),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: WholeRequest(
        (on_group(AclOperation.DELETE),), refusals.plain, then=shares.delete_offsets
    ),
    # transactions
    ApiKey.INIT_PRODUCER_ID: WholeRequest((transactions.producer_id,), refusals.init_producer_id),
    ApiKey.ADD_PARTITIONS_TO_TXN: WholeRequest(
        (transactions.adding_partitions,),
        transactions.refuse_partitions_to_add,
        then=transactions.add_partitions,
    ),
    ApiKey.ADD_OFFSETS_TO_TXN: WholeRequest(_PRODUCER + _MEMBER, refusals.plain),
    ApiKey.TXN_OFFSET_COMMIT: WholeRequest(
        _PRODUCER + _MEMBER, offsets.refuse_commit, then=offsets.offset_commit
    ),
    ApiKey.END_TXN: WholeRequest(_PRODUCER, refusals.plain),
    ApiKey.WRITE_TXN_MARKERS: WholeRequest(
        (either(on_cluster(AclOperation.ALTER), on_cluster(AclOperation.CLUSTER_ACTION)),),
        refusals.write_markers,
        changes.markers,
    ),
    ApiKey.DESCRIBE_PRODUCERS: EachItem(transactions.describe_producers),
    ApiKey.DESCRIBE_TRANSACTIONS: EachItem(transactions.describe_transactions),
    ApiKey.LIST_TRANSACTIONS: EachItem(transactions.list_transactions),
    # configs
    ApiKey.DESCRIBE_CONFIGS: EachItem(configs.describe_configs),
    ApiKey.ALTER_CONFIGS: EachItem(configs.alter_configs),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: EachItem(configs.alter_configs),
    ApiKey.LIST_CONFIG_RESOURCES: WholeRequest(_DESCRIBE_CONFIGS, refusals.plain),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: WholeRequest(_DESCRIBE_CONFIGS, refusals.describe_quotas),
    ApiKey.ALTER_CLIENT_QUOTAS: WholeRequest(_ALTER_CONFIGS, refusals.alter_quotas, changes.quotas),
    # cluster
    ApiKey.API_VERSIONS: OpenToAll(),
    ApiKey.METADATA: EachItem(cluster.metadata),
    ApiKey.DESCRIBE_CLUSTER: EachItem(cluster.describe_cluster),
    ApiKey.DESCRIBE_QUORUM: WholeRequest(_DESCRIBE, refusals.plain),
    ApiKey.UPDATE_FEATURES: WholeRequest(_ALTER, refusals.plain, changes.features),
    ApiKey.UNREGISTER_BROKER: WholeRequest(_ALTER, refusals.plain, changes.unregistration),
    ApiKey.ADD_RAFT_VOTER: WholeRequest(_ALTER, refusals.plain, changes.added_voter),
    ApiKey.REMOVE_RAFT_VOTER: WholeRequest(_ALTER, refusals.plain, changes.removed_voter),
    ApiKey.UNREGISTER_CONTROLLER: WholeRequest(_ALTER, refusals.plain, changes.unregistered_controller),
    ApiKey.PRIVATE_CALL: WholeRequest((cluster.private_call,), refusals.plain, changes.private_call),
    # security
    ApiKey.SASL_HANDSHAKE: OpenToAll(),
    ApiKey.SASL_AUTHENTICATE: OpenToAll(),
    ApiKey.DESCRIBE_ACLS: WholeRequest(_DESCRIBE, refusals.plain),
    ApiKey.CREATE_ACLS: WholeRequest(_ALTER, refusals.create_acls, changes.created_acls),
    ApiKey.DELETE_ACLS: WholeRequest(_ALTER, refusals.delete_acls, changes.deleted_acls),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: WholeRequest(_DESCRIBE, refusals.describe_users),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: WholeRequest(_ALTER, refusals.alter_users, changes.users),
    ApiKey.CREATE_DELEGATION_TOKEN: InHandler(
        "needs a login; CREATE_TOKENS on the owner, if that is another"
    ),
    ApiKey.RENEW_DELEGATION_TOKEN: InHandler("needs a login as the token's owner or renewer"),
    ApiKey.EXPIRE_DELEGATION_TOKEN: InHandler("needs a login as the token's owner or renewer"),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: InHandler(
        "needs a login; DESCRIBE or DESCRIBE_TOKENS for others' tokens"
    ),
    # telemetry
    ApiKey.GET_TELEMETRY_SUBSCRIPTIONS: OpenToAll(),
    ApiKey.PUSH_TELEMETRY: OpenToAll(),
}
