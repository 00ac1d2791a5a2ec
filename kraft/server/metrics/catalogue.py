"""Every metric that a node serves. Each class is a section of `docs/metrics.md`."""

from typing import Final

from kraft.server.metrics.naming import (
    MetricSpec,
    labelled_mbean,
    mbean,
    plain,
    purgatory,
    raft,
    replica_fetchers,
    respelled,
    socket_server,
)

_TOPICS: Final = "server.BrokerTopicMetrics"
_REPLICAS: Final = "server.ReplicaManager"
_CONTROLLER: Final = "controller.KafkaController"
_REQUESTS: Final = "network.RequestMetrics"
_GROUPS: Final = "coordinator.group.GroupMetadataManager"
_HANDLERS_IDLE: Final = "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent"
_CHANNEL: Final = "kafka_server_raftchannelmetrics"
_PARTITION: Final = ("topic", "partition")
_STAGE: Final = ("request", "quantile")
_CLIENT: Final = ("user", "client_id")
_SHARE_PARTITION: Final = ("queue", *_PARTITION)


class NodeMetrics:
    """Every node.

    Scope `node`.
    """

    INFO = plain("kraft_node_info", "Always 1.", "node_id", "cluster_id", "roles")
    BUILD = plain("kraft_build_info", "Always 1. The label has the version of kraft-node.", "version")
    STARTED = plain("process_start_time_seconds", "Start of the process, in seconds since 1970.")
    CPU = plain("process_cpu_seconds_total", "CPU time of all threads.")
    MEMORY = plain("process_resident_memory_bytes", "Resident memory.")
    OPEN_FILES = plain("process_open_fds", "Open file descriptors.")
    MAX_FILES = plain("process_max_fds", "Limit of file descriptors.")
    LOOP_LAG = plain(
        "kraft_event_loop_lag_seconds", "Longest delay of a timer in the last one to two minutes."
    )
    LOOP_LAG_MAX = plain("kraft_event_loop_lag_max_seconds", "Longest delay of a timer since the start.")
    NETWORK_IDLE = mbean(
        "network.SocketServer.NetworkProcessorAvgIdlePercent",
        "Recent share of time, from 0 to 1, in which the event loop used no CPU.",
    )
    HANDLER_IDLE = respelled(
        mbean(
            "server.KafkaRequestHandlerPool.RequestHandlerAvgIdlePercent",
            "The same share: one event loop reads and handles requests.",
        ),
        f"{_HANDLERS_IDLE}_oneminuterate",
        f"{_HANDLERS_IDLE}_total",
    )
    DISK_READ = mbean("server.KafkaServer.linux-disk-read-bytes", "Bytes read from disks.")
    DISK_WRITTEN = mbean("server.KafkaServer.linux-disk-write-bytes", "Bytes written to disks.")
    RAFT_STATE = plain(
        "kafka_server_raftmetrics_current_state",
        "Always 1. The state is leader, follower, unattached or observer.",
        "current_state",
    )
    RAFT_LEADER = raft("current_leader", "Id of the active controller, or -1.")
    RAFT_FETCH_RATE = raft("fetch_records_rate", "Metadata records received per second.")
    AUDIT_EVENTS = plain(
        "kraft_audit_events_total",
        "Logins and decisions, logged or not. Reads and writes count once for each connection and resource.",
        "category",
    )
    AUDIT_OMITTED = plain(
        "kraft_audit_omitted_lines_total",
        "Lines that the audit log left out, as repetitions or beyond its limit.",
        "category",
    )
    DROPPED = plain(
        "kraft_metrics_dropped_samples",
        "Samples that the latest scrape left out because of a limit.",
        "scope",
    )


class CertificateMetrics:
    """Certificates.

    Scope `node`. Only a node with TLS has these series.
    """

    EXPIRY = plain(
        "kraft_certificate_expiry_timestamp_seconds",
        "End of a certificate in use, in seconds since 1970. The store is keystore or truststore.",
        "listener",
        "store",
        "subject",
    )


class TrafficMetrics:
    """Traffic of a broker.

    Scope `node`. The series without `topic` is the broker's total. Replication and the records of
    coordinators do not count.
    """

    RECORDS_IN = mbean(f"{_TOPICS}.MessagesInPerSec", "Records appended.", "topic")
    BYTES_IN = mbean(f"{_TOPICS}.BytesInPerSec", "Bytes of appended batches, as received.", "topic")
    BYTES_OUT = mbean(f"{_TOPICS}.BytesOutPerSec", "Bytes of batches sent to consumers.", "topic")
    BYTES_REJECTED = mbean(f"{_TOPICS}.BytesRejectedPerSec", "Bytes of oversized batches.", "topic")
    PRODUCES = mbean(f"{_TOPICS}.TotalProduceRequestsPerSec", "Batches in Produce requests.", "topic")
    FAILED_PRODUCES = mbean(
        f"{_TOPICS}.FailedProduceRequestsPerSec",
        "Refused batches, without routine errors such as NOT_LEADER_OR_FOLLOWER.",
        "topic",
    )
    FETCHES = mbean(f"{_TOPICS}.TotalFetchRequestsPerSec", "Partitions in Fetch responses.", "topic")
    FAILED_FETCHES = mbean(
        f"{_TOPICS}.FailedFetchRequestsPerSec", "Failed reads, without routine errors.", "topic"
    )
    PRODUCE_CONVERSIONS = mbean(
        f"{_TOPICS}.ProduceMessageConversionsPerSec", "Records that the leader gave another codec.", "topic"
    )
    FETCH_CONVERSIONS = mbean(f"{_TOPICS}.FetchMessageConversionsPerSec", "Always 0, as since Kafka 4.0.")


class BrokerMetrics:
    """Brokers.

    Scope `node`.
    """

    SERVING = plain("kraft_broker_serving", "1 if `/health` reports that the broker serves.")
    STATE = mbean(
        "server.KafkaServer.BrokerState", "1 while starting, 2 while recovering, 3 running, 6 shutting down."
    )
    APPLIED_OFFSET = plain(
        "kafka_server_brokermetadatametrics_last_applied_record_offset", "Last applied metadata record."
    )
    REPLICAS = mbean(f"{_REPLICAS}.PartitionCount", "Replicas on this broker.")
    LEADERS = mbean(f"{_REPLICAS}.LeaderCount", "Partitions that this broker leads.")
    UNDER_REPLICATED = mbean(
        f"{_REPLICAS}.UnderReplicatedPartitions",
        "Led partitions with fewer in-sync replicas than their replication factor.",
    )
    UNDER_MIN_ISR = mbean(f"{_REPLICAS}.UnderMinIsrPartitionCount", "Led partitions that refuse acks=all.")
    AT_MIN_ISR = mbean(f"{_REPLICAS}.AtMinIsrPartitionCount", "Led partitions at min.insync.replicas.")
    REASSIGNING = mbean(f"{_REPLICAS}.ReassigningPartitions", "Led partitions that are being reassigned.")
    PRODUCER_IDS = mbean(
        f"{_REPLICAS}.ProducerIdCount",
        "Remembered producer ids, counted once for each replica.",
    )
    ISR_SHRINKS = mbean(f"{_REPLICAS}.IsrShrinksPerSec", "Times that the ISR of a led partition shrank.")
    ISR_EXPANDS = mbean(f"{_REPLICAS}.IsrExpandsPerSec", "Times that the ISR of a led partition grew.")
    REPLICATION_IN = mbean(f"{_TOPICS}.ReplicationBytesInPerSec", "Bytes of batches copied from leaders.")
    FOLLOWER_LAG = replica_fetchers(
        "MaxLag", "The most committed offsets that a replica lacks. Absent if its leader does not answer."
    )
    FOLLOWER_FETCH_RATE = replica_fetchers(
        "MinFetchRate", "Fetches per second from the leader that this broker asks least often."
    )
    OFFLINE_REPLICAS = mbean(f"{_REPLICAS}.OfflineReplicaCount", "Replicas in failed log directories.")
    OFFLINE_LOG_DIRS = mbean("log.LogManager.OfflineLogDirectoryCount", "Log directories that have failed.")
    LOG_DIR_OFFLINE = mbean("log.LogManager.LogDirectoryOffline", "1 if it has failed.", "logDirectory")
    CORDONED_LOG_DIRS = mbean("log.LogManager.CordonedLogDirectoryCount", "Cordoned log directories.")
    LOG_DIR_CORDONED = mbean("log.LogManager.LogDirectoryCordoned", "1 if it is cordoned.", "logDirectory")
    LOG_DIR_MOVES = plain("kraft_log_dir_moves", "Replicas that are moving between log directories.")
    LOG_DIR_SIZE = plain("kraft_log_dir_size_bytes", "Size of a log directory's volume.", "path")
    LOG_DIR_USABLE = plain("kraft_log_dir_usable_bytes", "Free space of that volume.", "path")
    LOG_DIR_RESERVE = plain(
        "kraft_log_dir_reserve_bytes", "Free space below which it takes no records.", "path"
    )
    LOG_DIR_FULL = plain("kraft_log_dir_full", "1 while a log directory takes no records.", "path")
    LOG_DIR_BALLAST = plain("kraft_log_dir_ballast_bytes", "Space held in case the volume fills up.", "path")
    STRAY_LOGS = plain("kraft_log_dir_stray_logs", "Logs that belong to no replica of the broker.", "path")
    STRAY_BYTES = plain("kraft_log_dir_stray_bytes", "Size of those logs.", "path")
    CUT_PUSHES = plain(
        "kraft_client_metrics_cut_pushes_total", "Pushes of client metrics that exceeded a limit."
    )


class CleanerMetrics:
    """Compaction.

    Scope `node`, on brokers.
    """

    DIRTIEST = mbean("log.LogCleanerManager.max-dirty-percent", "Dirty share of the dirtiest log.")
    SINCE_RUN = mbean("log.LogCleanerManager.time-since-last-run-ms", "Time since the last search for a log.")
    UNCLEANABLE = labelled_mbean(
        "log.LogCleanerManager.uncleanable-partitions-count",
        "Logs whose cleaning has failed.",
        "logDirectory",
    )
    CLEAN_TIME = mbean("log.LogCleaner.max-clean-time-secs", "Duration of the latest cleaning.")
    DEAD_THREADS = mbean("log.LogCleaner.DeadThreadCount", "Always 0: a failed cleaner stops the node.")


class RequestMetrics:
    """Requests.

    Scope `node`, on brokers. Times are milliseconds, in a sample of recent requests. Replicas copy over the
    links between nodes, so `Fetch` has only consumers, and there is no `FetchFollower`.
    """

    COUNT = mbean(f"{_REQUESTS}.RequestsPerSec", "Requests of clients.", "request", "version")
    ERRORS = mbean(
        f"{_REQUESTS}.ErrorsPerSec",
        "Error codes in responses, without NONE and without those of the partitions in Metadata.",
        "request",
        "error",
    )
    TOTAL_TIME = mbean(f"{_REQUESTS}.TotalTimeMs", "The sum of the next five times.", *_STAGE)
    QUEUE_TIME = mbean(f"{_REQUESTS}.RequestQueueTimeMs", "Wait for a turn on the event loop.", *_STAGE)
    LOCAL_TIME = mbean(f"{_REQUESTS}.LocalTimeMs", "Work in that turn.", *_STAGE)
    REMOTE_TIME = mbean(
        f"{_REQUESTS}.RemoteTimeMs", "Wait for replicas, records, the controller or further turns.", *_STAGE
    )
    RESPONSE_QUEUE_TIME = mbean(
        f"{_REQUESTS}.ResponseQueueTimeMs", "Wait of the finished response for its write.", *_STAGE
    )
    SEND_TIME = mbean(f"{_REQUESTS}.ResponseSendTimeMs", "Time until the socket has all of it.", *_STAGE)
    QUEUED = mbean("network.RequestChannel.RequestQueueSize", "Connections whose request waits for a turn.")
    QUEUED_RESPONSES = mbean("network.RequestChannel.ResponseQueueSize", "Queues of responses that wait.")
    DELAYED = purgatory("NumDelayedOperations", "Produce and Fetch requests that wait on partitions.")
    PURGATORY = purgatory("PurgatorySize", "The same requests, counted once for each watched partition.")
    SESSIONS = mbean("server.FetchSessionCache.NumIncrementalFetchSessions", "Consumers' fetch sessions.")
    SESSION_PARTITIONS = mbean(
        "server.FetchSessionCache.NumIncrementalFetchPartitionsCached", "Partitions of those sessions."
    )
    EVICTIONS = mbean(
        "server.FetchSessionCache.IncrementalFetchSessionEvictionsPerSec", "Sessions that made room."
    )


class ConnectionMetrics:
    """Connections.

    Scope `node`, on brokers.
    """

    OPEN = socket_server("connection_count", "Open connections of clients.")
    SOFTWARE = socket_server(
        "connections",
        "Open connections by client library, for the 100 most frequent.",
        "clientSoftwareName",
        "clientSoftwareVersion",
        strimzi="connections_software",
    )
    CREATED = socket_server("connection_creation_total", "New connections.")
    CREATION_RATE = socket_server("connection_creation_rate", "New connections per second.")
    CLOSED = socket_server("connection_close_total", "Ended connections.")
    CLOSE_RATE = socket_server("connection_close_rate", "Ended connections per second.")
    BLOCKED = respelled(
        plain(
            "kafka_network_acceptor_acceptorblockedpercent_count_total",
            "Nanoseconds for which the connection limits let the listener accept nobody.",
            "listener",
        ),
        "kafka_network_acceptor_acceptorblockedpercent",
    )


class LoginMetrics:
    """Logins with SASL.

    Scope `node`. Only a broker with a SASL listener has these series.
    """

    SUCCESSFUL = socket_server("successful_authentication_total", "Logins.")
    WITHOUT_REAUTHENTICATION = socket_server(
        "successful_authentication_no_reauth_total",
        "Logins of clients that are too old to log in again.",
    )
    FAILED = socket_server("failed_authentication_total", "Failed logins.")
    REPEATED = socket_server(
        "successful_reauthentication_total",
        "Repeated logins of open connections.",
    )
    FAILED_REPEATS = socket_server("failed_reauthentication_total", "Failed repeated logins.")
    REPEAT_TIME = socket_server(
        "reauthentication_latency_avg",
        "Mean milliseconds of a repeated login, since the start.",
    )
    EXPIRED = socket_server(
        "expired_connections_killed_count",
        "Connections closed for a request in an expired session.",
    )
    REVOKED = plain(
        "kraft_revoked_connections_total",
        "Connections closed because their user or token was removed.",
        "listener",
    )


class QuotaMetrics:
    """Client quotas of a broker.

    Scope `node`. `quota` is the key, and `entity` the stored entity, such as `user=<default>`. Beyond 200
    quotas, `entity` is empty.
    """

    THROTTLES = plain(
        "kraft_quota_throttles_total",
        "Requests that caused a wait, and refused connections.",
        "quota",
        "entity",
    )
    THROTTLE_TIME = plain("kraft_quota_throttle_seconds_total", "Sum of those waits.", "quota", "entity")
    MUTED = plain("kraft_quota_muted_connections", "Connections that wait because of a quota.")
    BUCKETS = plain("kraft_quota_buckets", "Users, client ids or addresses whose rate is tracked.", "quota")


class ClientRateMetrics:
    """Rates of clients with a quota.

    Scope `clients`. The series have the labels of those who share the quota, and cover the quota's windows.
    """

    PRODUCED = plain("kafka_server_produce_byte_rate", "Bytes of Produce requests per second.", *_CLIENT)
    PRODUCE_WAIT = plain("kafka_server_produce_throttle_time", "Mean milliseconds of its waits.", *_CLIENT)
    FETCHED = plain("kafka_server_fetch_byte_rate", "Bytes of Fetch responses per second.", *_CLIENT)
    FETCH_WAIT = plain("kafka_server_fetch_throttle_time", "Mean milliseconds of its waits.", *_CLIENT)
    WORKED = plain("kafka_server_request_request_time", "Percent of the event loop's time.", *_CLIENT)
    WORK_WAIT = plain("kafka_server_request_throttle_time", "Mean milliseconds of its waits.", *_CLIENT)


class ControllerMetrics:
    """Controllers.

    Scope `node`. As in Kafka, every controller counts the brokers, topics and partitions, so take the maximum
    over the nodes.
    """

    ACTIVE = mbean(f"{_CONTROLLER}.ActiveControllerCount", "1 on the active controller.")
    ACTIVE_BROKERS = mbean(f"{_CONTROLLER}.ActiveBrokerCount", "Registered brokers that are not fenced.")
    FENCED_BROKERS = mbean(f"{_CONTROLLER}.FencedBrokerCount", "Registered brokers that are fenced.")
    TOPICS = mbean(f"{_CONTROLLER}.GlobalTopicCount", "Topics.")
    PARTITIONS = mbean(f"{_CONTROLLER}.GlobalPartitionCount", "Partitions.")
    OFFLINE = mbean(f"{_CONTROLLER}.OfflinePartitionsCount", "Partitions without a leader.")
    IMBALANCE = mbean(
        f"{_CONTROLLER}.PreferredReplicaImbalanceCount", "Partitions that their first replica does not lead."
    )
    APPLIED_OFFSET = mbean(f"{_CONTROLLER}.LastAppliedRecordOffset", "Last applied metadata record.")
    FAULTS = mbean(f"{_CONTROLLER}.MetadataErrorCount", "Decisions that have failed because of a bug.")
    QUEUE_TIME = mbean(
        "controller.ControllerEventManager.EventQueueTimeMs",
        "Milliseconds that recent steps of decisions have waited for a turn.",
        "quantile",
    )
    WORK_TIME = mbean(
        "controller.ControllerEventManager.EventQueueProcessingTimeMs",
        "Milliseconds that those steps took, without their commit.",
        "quantile",
    )
    ELECTIONS = plain("kraft_partition_elections_total", "Partition leaders that this controller elected.")
    UNCLEAN_ELECTIONS = mbean(
        "controller.ControllerStats.UncleanLeaderElectionsPerSec",
        "Elected leaders that were neither in sync nor eligible.",
    )
    UNCLEAN_REASONS = plain(
        "kraft_partition_unclean_elections_total",
        "The same by reason: `last_leader_returned`, or `out_of_sync` and `log_lost`, which lose records.",
        "reason",
    )


class AutopilotMetrics:
    """The autopilot.

    Scope `node`, on controllers. Standby controllers report 0, so sums over nodes are right.
    """

    ENABLED = plain("kraft_autopilot_enabled", "1 if the autopilot is on.")
    PAUSED = plain("kraft_autopilot_paused", "1 if the autopilot is paused.")
    OUTAGE = plain("kraft_autopilot_outage", "1 while it does nothing, because many nodes are down.")
    OBSTACLES = plain("kraft_autopilot_obstacles", "Reasons why it leaves something undone.")
    MOVES = plain("kraft_autopilot_moving_partitions", "Partitions that it is moving.")
    RATE = plain("kraft_autopilot_throttle_bytes_per_second", "The throttle of these moves; 0 without any.")
    DRAINS = plain("kraft_autopilot_drained_brokers", "Brokers that are drained, or being drained.")
    ACTIONS = plain(
        "kraft_autopilot_actions_total",
        "Actions that this controller began: `vote`, or a move for `replace`, `drain`, `grow`, `disk`, "
        "`racks`, `balance` or `leaders`.",
        "reason",
    )


class QuorumMetrics:
    """The quorum.

    Scope `node`, on controllers. Offsets count Raft entries, and an entry holds many metadata records.
    """

    EPOCH = raft("current_epoch", "Raft's term.")
    VOTE = raft("current_vote", "Id of the node that got this node's vote, or -1.")
    HIGH_WATERMARK = raft("high_watermark", "End of the committed entries.")
    LOG_END = raft("log_end_offset", "End of this node's entries.")
    APPEND_RATE = raft("append_records_rate", "Metadata records written per second.")
    COMMIT_LATENCY = raft("commit_latency_avg", "Mean milliseconds of recent commits; 0 without any.")
    ELECTION_TIME = respelled(
        plain(
            "kafka_server_raftmetrics_election_latency_max_total",
            "Longest recent time without a known leader, in milliseconds; NaN without an election. "
            "It is no counter, although Strimzi's rules say so.",
        ),
        "kafka_server_raft_metrics_election_latency_max",
    )
    SENT = plain(f"{_CHANNEL}_request_total", "Messages sent to other voters.")
    SENT_BYTES = plain(f"{_CHANNEL}_outgoing_byte_total", "Bytes of sent messages, without framing.")
    RECEIVED = plain(f"{_CHANNEL}_response_total", "Messages received from other voters.")
    RECEIVED_BYTES = plain(f"{_CHANNEL}_incoming_byte_total", "Bytes of received messages.")
    VOTERS = plain("kraft_quorum_voters", "Voters of the quorum.")
    CONNECTED = plain("kraft_quorum_connected_voters", "Voters that this node reaches, including itself.")
    VOTER_LAG = plain(
        "kraft_quorum_voter_lag", "Committed entries that a voter lacks; on the leader.", "voter"
    )
    LEADER_CHANGES = plain("kraft_quorum_elections_total", "Elected quorum leaders that this node saw.")
    SNAPSHOTS = plain("kraft_quorum_snapshots_total", "Metadata snapshots that this node took.")


class ReplicaMetrics:
    """Replicas.

    Scope `partitions`, on each broker with a replica.
    """

    SIZE = mbean("log.Log.Size", "Bytes of the log.", *_PARTITION)
    SEGMENTS = mbean("log.Log.NumLogSegments", "Segments of the log.", *_PARTITION)
    START = mbean("log.Log.LogStartOffset", "First offset of the log.", *_PARTITION)
    END = mbean("log.Log.LogEndOffset", "Offset of the next record.", *_PARTITION)


class LeaderMetrics:
    """Led partitions.

    Scope `partitions`, on the leader. Kafka's followers report zeros, which are left out here.
    """

    REPLICAS = mbean("cluster.Partition.ReplicasCount", "Assigned replicas.", *_PARTITION)
    IN_SYNC = mbean("cluster.Partition.InSyncReplicasCount", "In-sync replicas.", *_PARTITION)
    UNDER_REPLICATED = mbean("cluster.Partition.UnderReplicated", "1 if the ISR is too small.", *_PARTITION)
    UNDER_MIN_ISR = mbean("cluster.Partition.UnderMinIsr", "1 below min.insync.replicas.", *_PARTITION)
    AT_MIN_ISR = mbean("cluster.Partition.AtMinIsr", "1 at min.insync.replicas.", *_PARTITION)
    UNSTABLE = mbean(
        "cluster.Partition.LastStableOffsetLag", "Offsets that open transactions hold back.", *_PARTITION
    )


class ClusterMetrics:
    """Topics and brokers.

    Scope `topics`. The names are kafka_exporter's. A partition's leader has its two offsets, and the active
    controller has the other series.
    """

    BROKERS = plain("kafka_brokers", "Active brokers.")
    BROKER_INFO = plain("kafka_broker_info", "Always 1, for each active broker.", "id", "address")
    PARTITIONS = plain("kafka_topic_partitions", "Partitions of a topic.", "topic")
    LEADER = plain("kafka_topic_partition_leader", "Id of the leader, or -1.", *_PARTITION)
    PREFERRED = plain(
        "kafka_topic_partition_leader_is_preferred", "1 if the first replica leads.", *_PARTITION
    )
    REPLICAS = plain("kafka_topic_partition_replicas", "Assigned replicas.", *_PARTITION)
    IN_SYNC = plain("kafka_topic_partition_in_sync_replica", "In-sync replicas.", *_PARTITION)
    UNDER_REPLICATED = plain(
        "kafka_topic_partition_under_replicated_partition", "1 if a replica is out of sync.", *_PARTITION
    )
    HIGH_WATERMARK = plain("kafka_topic_partition_current_offset", "High watermark.", *_PARTITION)
    OLDEST = plain("kafka_topic_partition_oldest_offset", "Log start offset.", *_PARTITION)


class GroupMetrics:
    """Consumer groups.

    Scope `groups`, on the group's coordinator. The names that begin with `kafka_` are kafka_exporter's. Only
    the members and the committed offsets are present while the partition's leader does not answer. If a group
    has committed in only some partitions of a topic, its offset and its lag in the others are -1.
    """

    MEMBERS = plain("kafka_consumergroup_members", "Members of a group.", "consumergroup")
    OFFSET = plain("kafka_consumergroup_current_offset", "Committed offset.", "consumergroup", *_PARTITION)
    OFFSET_SUM = plain(
        "kafka_consumergroup_current_offset_sum",
        "Sum of the offsets, with each -1.",
        "consumergroup",
        "topic",
    )
    LAG = plain(
        "kafka_consumergroup_lag",
        "High watermark minus committed offset. It includes deleted records, and may be negative.",
        "consumergroup",
        *_PARTITION,
    )
    LAG_SUM = plain(
        "kafka_consumergroup_lag_sum", "Sum of the lags of the committed offsets.", "consumergroup", "topic"
    )
    DELETED_UNREAD = plain(
        "kraft_consumergroup_deleted_unread",
        "Offsets between the committed offset and the log's start.",
        "consumergroup",
        *_PARTITION,
    )
    BEYOND_END = plain(
        "kraft_consumergroup_beyond_end",
        "Offsets by which the committed offset exceeds the high watermark.",
        "consumergroup",
        *_PARTITION,
    )


class QueueMetrics:
    """Queues.

    Scope `queues`, on the coordinator of a share group. An unknown number has no series. The counters begin
    when workers fetch from a partition's leader, and are absent without workers.
    """

    WORKERS = plain("kraft_queue_workers", "Members of a share group.", "queue")
    START = plain("kraft_queue_start_offset", "Offset of the oldest unfinished task.", *_SHARE_PARTITION)
    DEPTH = plain("kraft_queue_depth", "Unfinished tasks, including those in flight.", *_SHARE_PARTITION)
    OLDEST = plain(
        "kraft_queue_oldest_task_age_seconds",
        "Age of the oldest unfinished task; 0 without any.",
        *_SHARE_PARTITION,
    )
    IN_FLIGHT = plain("kraft_queue_in_flight", "Tasks that workers have acquired.", *_SHARE_PARTITION)
    BACKING_OFF = plain(
        "kraft_queue_backing_off", "Tasks that wait for the end of their back-off.", *_SHARE_PARTITION
    )
    AWAITING_DEAD_LETTER = plain(
        "kraft_queue_awaiting_dead_letter",
        "Failed tasks whose dead letters are not written yet.",
        *_SHARE_PARTITION,
    )
    REDELIVERIES = plain(
        "kraft_queue_redeliveries_total", "Deliveries after a task's first.", *_SHARE_PARTITION
    )
    FAILED = plain(
        "kraft_queue_failed_total",
        "Tasks that were rejected, or have reached the delivery limit.",
        *_SHARE_PARTITION,
    )
    DEAD_LETTERED = plain(
        "kraft_queue_dead_lettered_total", "Dead letters that were written.", *_SHARE_PARTITION
    )
    WAITING = plain(
        "kraft_queue_waiting",
        "Unfinished tasks of a topic that no worker holds, in all partitions and priorities.",
        "queue",
        "topic",
    )
    RUNNING = plain(
        "kraft_queue_running",
        "Tasks of a topic that workers hold, in all partitions and priorities.",
        "queue",
        "topic",
    )
    DELETED = plain(
        "kraft_queue_deleted_tasks",
        "Unfinished tasks that were deleted, at most. Returns to 0 after a day, once a worker has run.",
        *_SHARE_PARTITION,
    )
    DEAD_LETTERS = plain(
        "kraft_queue_dead_letters", "Records in the queue's dead letter topic.", "queue", "topic"
    )


class MirrorMetrics:
    """Mirrors.

    Scope `partitions`, on each broker of a cluster with mirrors. A partition's leader has its lag, until the
    promotion. An unknown lag has no series.
    """

    LAG = plain(
        "kraft_mirror_lag",
        "The source's last known end minus the copy's high watermark.",
        "mirror",
        *_PARTITION,
    )
    LAG_TIME = plain(
        "kraft_mirror_lag_seconds",
        "Time since the copy was last complete, or else the age of its newest record.",
        "mirror",
        *_PARTITION,
    )
    COPIED = plain("kraft_mirror_copied_bytes_total", "Bytes that this broker has copied.", "mirror")
    SKIPPED = plain(
        "kraft_mirror_skipped_offsets_total",
        "Offsets that the source had deleted before this broker could copy them.",
        "mirror",
    )
    PROBLEMS = plain(
        "kraft_mirror_problems",
        "Problems that this broker sees, as in `kraft mirrors describe`.",
        "mirror",
        "kind",
    )
    PAUSED = plain("kraft_mirror_paused", "1 if the mirror is paused.", "mirror")


class BucketMetrics:
    """Bucket.

    On each broker of a cluster with a bucket. Scope `partitions` has the series of topics, and scope `node`
    the others. An object has records of many topics, so requests have no topic, unlike in Kafka.
    """

    AGE = plain(
        "kraft_backup_age_seconds",
        "Time since the newest restore point last equalled the cluster. An idle cluster does not age.",
    )
    POINT_TIME = plain(
        "kraft_backup_restore_point_timestamp_seconds",
        "The newest restore point, in seconds since 1970; 0 before the first.",
    )
    INTERVAL = plain("kraft_backup_interval_seconds", "The value of `backup.interval.ms`.")
    PROBLEMS = plain("kraft_bucket_problems", "This broker's problems, as in `kraft backups status`.")
    REQUESTS = plain(
        "kraft_bucket_requests_total",
        "Requests to put, get, list or delete. The pages of a listing and retries are not counted.",
        "verb",
    )
    ERRORS = plain("kraft_bucket_errors_total", "Failed requests. A missing object is not a failure.", "verb")
    DOWNLOADED = plain("kraft_bucket_downloaded_bytes_total", "Bytes read for any purpose.")
    COPIED = mbean(f"{_TOPICS}.RemoteCopyBytesPerSec", "Bytes uploaded.")
    COPIES = mbean(f"{_TOPICS}.RemoteCopyRequestsPerSec", "Uploads.")
    FAILED_COPIES = mbean(f"{_TOPICS}.RemoteCopyErrorsPerSec", "Failed uploads.")
    FETCHED = mbean(f"{_TOPICS}.RemoteFetchBytesPerSec", "Bytes downloaded for readers of tiered topics.")
    FETCHES = mbean(f"{_TOPICS}.RemoteFetchRequestsPerSec", "Downloads for readers of tiered topics.")
    FAILED_FETCHES = mbean(f"{_TOPICS}.RemoteFetchErrorsPerSec", "Such downloads that failed.")
    DELETIONS = mbean(f"{_TOPICS}.RemoteDeleteRequestsPerSec", "Deletions, each of many objects.")
    FAILED_DELETIONS = mbean(f"{_TOPICS}.RemoteDeleteErrorsPerSec", "Failed deletions.")
    SIZE = mbean(
        f"{_TOPICS}.RemoteLogSizeBytes", "Bytes of the led partitions in the newest catalog.", "topic"
    )
    LAG = plain("kraft_backup_lag", "Offsets of the led partitions that are not uploaded yet.", "topic")


class IcebergMetrics:
    """Iceberg tables.

    Scope `partitions`. Each leader has its share of the lag, and a table's writer has the other series.
    """

    LAG = plain("kraft_iceberg_lag", "Offsets of the led partitions that the table lacks.", "topic")
    FAILING = plain(
        "kraft_iceberg_failing", "1 if the table has a problem, as in `kraft iceberg status`.", "topic"
    )
    CURRENT_TIME = plain(
        "kraft_iceberg_current_timestamp_seconds",
        "The last time at which the table had all committed records. An idle table renews it hourly.",
        "topic",
    )
    ROWS = plain("kraft_iceberg_rows", "Rows of the current snapshot.", "topic")
    SIZE = plain("kraft_iceberg_size_bytes", "Bytes of the current snapshot's files.", "topic")
    BAD_RECORDS = plain("kraft_iceberg_bad_records", "Records that were written with an `_error`.", "topic")
    GAP_TIME = plain(
        "kraft_iceberg_gap_timestamp_seconds", "The time at which the last gap was found, or 0.", "topic"
    )


class LoadMetrics:
    """Load.

    Scope `node`. Dedicated controllers have only the event loop's metrics. See [overloaded
    brokers](overload.md) for the classes of work.
    """

    BUSY = plain(
        "kraft_event_loop_busy_seconds_total",
        "Time spent on each class of work. `other` is the remaining CPU time of the event loop.",
        "work_class",
    )
    QUEUED_TURNS = plain(
        "kraft_event_loop_queued_turns_total", "Turns that had to wait in a queue.", "work_class"
    )
    WAITED = plain("kraft_event_loop_queue_wait_seconds_total", "Total wait of those turns.", "work_class")
    WAITING = plain(
        "kraft_event_loop_queue_size", "Connections and jobs that wait for a turn now.", "work_class"
    )
    LONGEST_WAIT = plain(
        "kraft_event_loop_queue_oldest_seconds", "Wait of the oldest of them so far.", "work_class"
    )
    OVERLOADED = plain(
        "kraft_broker_overloaded", "1 if clients had to queue during most of the last 30 seconds."
    )
    CLEANER_BACKLOG = plain(
        "kraft_log_cleaner_backlog_bytes",
        "Bytes that were due for compaction when the cleaner last chose a log.",
    )
    MEMORY_LIMIT = plain(
        "kraft_request_memory_limit_bytes",
        "Memory budget for requests and responses: `queued.max.request.bytes`.",
    )
    MEMORY_WAITS = plain(
        "kraft_request_memory_waiting_connections", "Connections whose request waits for that budget."
    )
    MEMORY_USED = plain(
        "kraft_request_memory_used_bytes",
        "Used part of that budget: `incoming`, `working`, `unread`, `rebalances`, `fetches` or `http`.",
        "use",
    )


class CoordinatorMetrics:
    """Coordinators.

    Scope `node`, on brokers. Load times are in milliseconds. They cover each partition's latest load on this
    broker, and unlike Kafka's they do not expire. Clients of a partition wait while it is loading.
    """

    GROUP_LOAD_MAX = mbean(
        "server.group-coordinator-metrics.partition-load-time-max", "Longest load of `__consumer_offsets`."
    )
    GROUP_LOAD_AVG = mbean(
        "server.group-coordinator-metrics.partition-load-time-avg", "Average load of `__consumer_offsets`."
    )
    TRANSACTION_LOAD_MAX = mbean(
        "server.transaction-coordinator-metrics.partition-load-time-max",
        "Longest load of `__transaction_state`.",
    )
    TRANSACTION_LOAD_AVG = mbean(
        "server.transaction-coordinator-metrics.partition-load-time-avg",
        "Average load of `__transaction_state`.",
    )
    SHARE_LOAD_MAX = mbean(
        "server.share-coordinator-metrics.partition-load-time-max", "Longest load of `__share_group_state`."
    )
    SHARE_LOAD_AVG = mbean(
        "server.share-coordinator-metrics.partition-load-time-avg", "Average load of `__share_group_state`."
    )
    GROUPS = mbean(f"{_GROUPS}.NumGroups", "Groups of the classic protocol.")
    EMPTY_GROUPS = mbean(f"{_GROUPS}.NumGroupsEmpty", "Such groups without members.")
    PREPARING_GROUPS = mbean(f"{_GROUPS}.NumGroupsPreparingRebalance", "Such groups whose members join.")
    COMPLETING_GROUPS = mbean(
        f"{_GROUPS}.NumGroupsCompletingRebalance", "Such groups that wait for their assignment."
    )
    STABLE_GROUPS = mbean(f"{_GROUPS}.NumGroupsStable", "Such groups with an assignment.")
    DEAD_GROUPS = mbean(f"{_GROUPS}.NumGroupsDead", "Such groups that are being removed.")
    REGISTRY_LOAD = plain(
        "kraft_registry_partition_load_time_max", "Latest load of `__kraft_schemas`, on its leader."
    )
    PARTITIONS = plain(
        "kraft_coordinator_partitions",
        "Led partitions that are `loading`, `active` or `failed`.",
        "internal_topic",
        "state",
    )


class RegistryMetrics:
    """Schema registry.

    Scope `node`, from the registry's first use on. Only the registry's coordinator has the sizes.
    """

    RESPONSES = plain("kraft_registry_responses_total", "Responses of this broker, by HTTP status.", "status")
    SUBJECTS = plain("kraft_registry_subjects", "Subjects, soft-deleted or not.")
    SCHEMAS = plain("kraft_registry_schemas", "Ids that resolve.")
    MEMORY = plain("kraft_registry_memory_bytes", "The memory that `schema.registry.max.bytes` limits.")


SECTIONS: Final = (
    NodeMetrics,
    CertificateMetrics,
    TrafficMetrics,
    BrokerMetrics,
    CleanerMetrics,
    RequestMetrics,
    ConnectionMetrics,
    LoadMetrics,
    LoginMetrics,
    QuotaMetrics,
    ClientRateMetrics,
    ControllerMetrics,
    AutopilotMetrics,
    QuorumMetrics,
    ReplicaMetrics,
    LeaderMetrics,
    ClusterMetrics,
    CoordinatorMetrics,
    GroupMetrics,
    QueueMetrics,
    MirrorMetrics,
    BucketMetrics,
    IcebergMetrics,
    RegistryMetrics,
)


def metrics_of(section: type) -> dict[str, MetricSpec]:
    """The metrics of a section, by attribute name."""
    return {name: spec for name, spec in vars(section).items() if isinstance(spec, MetricSpec)}
