# promtool test rules alerts_test.yml
# Each alert is silent in minute 20. It fires in minute 60, or sooner if it is meant for a short fault.
evaluation_interval: 15s
rule_files:
  - alerts.yml

tests:
  - interval: 1m
    input_series:
      - series: up{job="kafka",instance="a"}
        values: 1x20 0x40
    alert_rule_test:
      - {alertname: KafkaNodeDown, eval_time: 20m}
      - alertname: KafkaNodeDown
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "a does not answer. Check its process and its log."

  - interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="kafka",instance="a"}
        values: 1x20 stale
      - series: kraft_node_info{job="kafka",instance="a"}
        values: 1x60
    alert_rule_test:
      - {alertname: KafkaNoActiveController, eval_time: 20m}
      - alertname: KafkaNoActiveController
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka}
            exp_annotations:
              summary: "The cluster lacks a single active controller. Start a majority of the controllers."

  - interval: 1m
    input_series:
      - series: kraft_quorum_connected_voters{job="kafka",instance="a"}
        values: 3x20 2x40
      - series: kraft_quorum_voters{job="kafka",instance="a"}
        values: 3x60
    alert_rule_test:
      - {alertname: KafkaQuorumDegraded, eval_time: 20m}
      - alertname: KafkaQuorumDegraded
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a}
            exp_annotations:
              summary: "a cannot reach every controller. Run kraft doctor."

  - interval: 1m
    input_series:
      - series: kraft_quorum_elections_total{job="kafka",instance="a"}
        values: 0x10 1x9 2+1x40
    alert_rule_test:
      - {alertname: KafkaQuorumUnstable, eval_time: 20m}
      - alertname: KafkaQuorumUnstable
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "The active controller keeps changing. Check the controllers' disks and network."

  - interval: 15s
    input_series:
      - series: kraft_broker_serving{job="kafka",instance="a"}
        values: 1x80 0x8
    alert_rule_test:
      - {alertname: KafkaBrokerNotServing, eval_time: 20m}
      - alertname: KafkaBrokerNotServing
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "a runs, but does not serve. Check its log, and its network to the other nodes."

  - interval: 15s
    input_series:
      - series: kafka_controller_kafkacontroller_fencedbrokercount{job="kafka",instance="a"}
        values: 0x80 1x8
    alert_rule_test:
      - {alertname: KafkaBrokerFenced, eval_time: 20m}
      - alertname: KafkaBrokerFenced
        eval_time: 21m30s
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "The controllers do not hear from a broker. Run kraft doctor, which names the broker."

  - interval: 15s
    input_series:
      - series: kafka_server_brokertopicmetrics_messagesin_total{job="kafka",instance="a"}
        values: 0+1500x80 120000x8
      - series: kafka_server_replicamanager_leadercount{job="kafka",instance="a"}
        values: 5x88
      - series: kafka_server_brokertopicmetrics_messagesin_total{job="kafka",instance="drained"}
        values: 0+1500x80 120000x8
      - series: kafka_server_replicamanager_leadercount{job="kafka",instance="drained"}
        values: 5x80 0x8
    alert_rule_test:
      - {alertname: KafkaWritesDropped, eval_time: 20m}
      - alertname: KafkaWritesDropped
        eval_time: 21m45s
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a}
            exp_annotations:
              summary: "a leads partitions, but gets few records. Check the producers, and their network to it."

  - interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka",instance="a"}
        values: 0x20 2x40
    alert_rule_test:
      - {alertname: KafkaOfflinePartitions, eval_time: 20m}
      - alertname: KafkaOfflinePartitions
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka}
            exp_annotations:
              summary: "Partitions have no leader. Run kraft topics list --offline."

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underminisrpartitioncount{job="kafka",instance="a"}
        values: 0x20 2x40
    alert_rule_test:
      - {alertname: KafkaUnderMinIsr, eval_time: 20m}
      - alertname: KafkaUnderMinIsr
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka}
            exp_annotations:
              summary: "Partitions refuse writes with acks=all. Run kraft doctor."

  - interval: 1m
    input_series:
      - series: kafka_server_replicamanager_underreplicatedpartitions{job="kafka",instance="a"}
        values: 0x18 2x42
    alert_rule_test:
      - {alertname: KafkaUnderReplicated, eval_time: 20m}
      - alertname: KafkaUnderReplicated
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "Replicas are out of sync. Run kraft topics list --under-replicated."

  - interval: 1m
    input_series:
      - series: kraft_partition_unclean_elections_total{job="kafka",instance="a",reason="out_of_sync"}
        values: 0x50 1x10
      - series: kraft_partition_unclean_elections_total{job="kafka",instance="a",reason="last_leader_returned"}
        values: 0x15 9x45
    alert_rule_test:
      - {alertname: KafkaUncleanElection, eval_time: 20m}
      - alertname: KafkaUncleanElection
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, reason: out_of_sync}
            exp_annotations:
              summary: "A new leader may lack acknowledged records (out_of_sync). See partition.unclean_election in the controllers' logs."

  - interval: 1m
    input_series:
      - series: kraft_partition_unclean_elections_total{job="kafka",instance="a",reason="last_leader_returned"}
        values: 0x50 1x10
      - series: kraft_partition_unclean_elections_total{job="kafka",instance="a",reason="out_of_sync"}
        values: 0x15 9x45
    alert_rule_test:
      - {alertname: KafkaLastLeaderReturned, eval_time: 20m}
      - alertname: KafkaLastLeaderReturned
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "Leaders returned after an unclean stop. Only a power loss loses records. See partition.unclean_election in the controllers' logs."

  - interval: 1m
    input_series:
      - series: kafka_log_logmanager_offlinelogdirectorycount{job="kafka",instance="a"}
        values: 0x20 1x40
    alert_rule_test:
      - {alertname: KafkaLogDirectoryOffline, eval_time: 20m}
      - alertname: KafkaLogDirectoryOffline
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "A log directory of a has failed. Repair or replace the disk, and restart the node."

  - interval: 1m
    input_series:
      - series: kraft_log_dir_usable_bytes{job="kafka",instance="a"}
        values: 50x20 5x40
      - series: kraft_log_dir_size_bytes{job="kafka",instance="a"}
        values: 100x60
    alert_rule_test:
      - {alertname: KafkaDiskAlmostFull, eval_time: 20m}
      - alertname: KafkaDiskAlmostFull
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "a refuses records when its disk is full. Add space, or move replicas away."

  - interval: 15s
    input_series:
      - series: kraft_log_dir_full{job="kafka",instance="a"}
        values: 0x80 1x8
    alert_rule_test:
      - {alertname: KafkaDiskFull, eval_time: 20m}
      - alertname: KafkaDiskFull
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "a refuses records: its disk is full. Delete or truncate topics, or add space."

  - interval: 1m
    input_series:
      - series: kraft_log_dir_stray_bytes{job="kafka",instance="a"}
        values: 1x20 30x40
      - series: kraft_log_dir_size_bytes{job="kafka",instance="a"}
        values: 100x60
    alert_rule_test:
      - {alertname: KafkaStrayLogs, eval_time: 20m}
      - alertname: KafkaStrayLogs
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a}
            exp_annotations:
              summary: "a keeps logs that no replica uses. See kraft log-dirs remove-strays."

  - interval: 15s
    input_series:
      - series: kraft_log_dir_usable_bytes{job="kafka",instance="a"}
        values: 1080-1x80 975-25x16
    alert_rule_test:
      - {alertname: KafkaDiskFillsFast, eval_time: 20m}
      - alertname: KafkaDiskFillsFast
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a}
            exp_annotations:
              summary: "a fills its disk within 30 minutes. Add space, or slow the producers."

  - interval: 1m
    input_series:
      - series: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="kafka",instance="a"}
        values: 0.5x20 0.05x40
    alert_rule_test:
      - {alertname: KafkaEventLoopSaturated, eval_time: 20m}
      - alertname: KafkaEventLoopSaturated
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a}
            exp_annotations:
              summary: "a uses its whole core. Add brokers, or let producers batch more."

  - interval: 1m
    input_series:
      - series: kraft_event_loop_lag_seconds{job="kafka",instance="a"}
        values: 0.01x20 1x40
    alert_rule_test:
      - {alertname: KafkaEventLoopStalls, eval_time: 20m}
      - alertname: KafkaEventLoopStalls
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a}
            exp_annotations:
              summary: "a stalls repeatedly. Check its disk and its CPU limit."

  - interval: 1m
    input_series:
      - series: kafka_consumergroup_lag_sum{job="kafka",instance="a",consumergroup="billing",topic="orders"}
        values: 50x60
      - series: kafka_consumergroup_current_offset_sum{job="kafka",instance="a",consumergroup="billing",topic="orders"}
        values: 0+5x20 100x40
    alert_rule_test:
      - {alertname: KafkaGroupStalled, eval_time: 20m}
      - alertname: KafkaGroupStalled
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, consumergroup: billing, topic: orders}
            exp_annotations:
              summary: "billing lags and commits nothing. Run kraft groups describe."

  # Partition 0 stops, partition 1 goes on, and partition 2 has only a marker left. The group idle has no members.
  - interval: 1m
    input_series:
      - series: kafka_consumergroup_members{job="kafka",instance="a",consumergroup="billing"}
        values: 1x60
      - series: kafka_consumergroup_lag{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="0"}
        values: 50x60
      - series: kafka_consumergroup_current_offset{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="0"}
        values: 0+5x20 100x40
      - series: kafka_consumergroup_lag{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="1"}
        values: 50x60
      - series: kafka_consumergroup_current_offset{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="1"}
        values: 0+5x60
      - series: kafka_consumergroup_lag{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="2"}
        values: 1x60
      - series: kafka_consumergroup_current_offset{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="2"}
        values: 7x60
      - series: kafka_consumergroup_members{job="kafka",instance="a",consumergroup="idle"}
        values: 0x60
      - series: kafka_consumergroup_lag{job="kafka",instance="a",consumergroup="idle",topic="orders",partition="0"}
        values: 50x60
      - series: kafka_consumergroup_current_offset{job="kafka",instance="a",consumergroup="idle",topic="orders",partition="0"}
        values: 7x60
    alert_rule_test:
      - {alertname: KafkaPartitionStuck, eval_time: 20m}
      - alertname: KafkaPartitionStuck
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, consumergroup: billing, topic: orders, partition: "0"}
            exp_annotations:
              summary: "billing has members, but commits nothing in orders-0. Run kraft groups describe."

  - interval: 1m
    input_series:
      - series: kraft_consumergroup_deleted_unread{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="0"}
        values: 0x20 90x40
      - series: kraft_consumergroup_beyond_end{job="kafka",instance="a",consumergroup="billing",topic="orders",partition="0"}
        values: 0x60
      - series: kraft_consumergroup_deleted_unread{job="kafka",instance="a",consumergroup="audit",topic="orders",partition="0"}
        values: 0x60
      - series: kraft_consumergroup_beyond_end{job="kafka",instance="a",consumergroup="audit",topic="orders",partition="0"}
        values: 0x20 7x40
    alert_rule_test:
      - {alertname: KafkaOffsetOutsideLog, eval_time: 20m}
      - alertname: KafkaOffsetOutsideLog
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, consumergroup: audit, topic: orders}
            exp_annotations:
              summary: "audit has an offset outside the log of orders, and misses records. Run kraft groups describe."
          - exp_labels: {severity: warning, job: kafka, consumergroup: billing, topic: orders}
            exp_annotations:
              summary: "billing has an offset outside the log of orders, and misses records. Run kraft groups describe."

  - interval: 1m
    input_series:
      - series: kraft_mirror_lag_seconds{job="kafka",mirror="old",topic="copied",partition="0"}
        values: 0x60
      - series: kraft_queue_depth{job="kafka",queue="standby",topic="copied",partition="0"}
        values: 5x60
      - series: kraft_queue_workers{job="kafka",queue="standby"}
        values: 0x60
      - series: kraft_queue_depth{job="kafka",queue="resize",topic="images",partition="0"}
        values: 3x30
      - series: kraft_queue_workers{job="kafka",queue="resize"}
        values: 1x10 0x20
    alert_rule_test:
      - {alertname: KafkaQueueWithoutWorkers, eval_time: 12m}
      - alertname: KafkaQueueWithoutWorkers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, queue: resize}
            exp_annotations:
              summary: "Tasks wait in resize, and no worker runs. Start a worker."

  - interval: 1m
    input_series:
      - series: kraft_queue_oldest_task_age_seconds{job="kafka",queue="resize",topic="images",partition="0"}
        values: 900x60
      - series: kraft_queue_start_offset{job="kafka",queue="resize",topic="images",partition="0"}
        values: 0+5x20 100x40
      - series: kraft_queue_workers{job="kafka",queue="resize"}
        values: 2x60
    alert_rule_test:
      - {alertname: KafkaTaskStuck, eval_time: 25m}
      - alertname: KafkaTaskStuck
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, queue: resize, topic: images, partition: "0"}
            exp_annotations:
              summary: "The oldest task of resize in images-0 does not finish. Run kraft queues describe."

  - interval: 1m
    input_series:
      - series: kraft_queue_awaiting_dead_letter{job="kafka",queue="resize",topic="images",partition="0"}
        values: 1x40
      - series: kraft_queue_dead_lettered_total{job="kafka",queue="resize",topic="images",partition="0"}
        values: 0+1x15 15x25
    alert_rule_test:
      - {alertname: KafkaDeadLettersBlocked, eval_time: 15m}
      - alertname: KafkaDeadLettersBlocked
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, queue: resize}
            exp_annotations:
              summary: "resize cannot write its dead letters. Run kraft queues describe."

  - interval: 1m
    input_series:
      - series: kraft_queue_dead_letters{job="kafka",queue="resize",topic="dlq.resize"}
        values: 4x20 5x10
    alert_rule_test:
      - {alertname: KafkaDeadLettersGrow, eval_time: 18m}
      - alertname: KafkaDeadLettersGrow
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, queue: resize}
            exp_annotations:
              summary: "Tasks of resize have failed. Run kraft queues dead-letters."

  - interval: 1m
    input_series:
      - series: kraft_mirror_problems{job="kafka",instance="a",mirror="old",kind="login"}
        values: 0 1 0x5 1x10
      - series: kraft_mirror_problems{job="kafka",instance="b",mirror="old",kind="login"}
        values: 0 0 0x5 1x10
    alert_rule_test:
      - {alertname: KafkaMirrorProblem, eval_time: 1m}
      - alertname: KafkaMirrorProblem
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, mirror: old, kind: login}
            exp_annotations:
              summary: "Mirror old does not follow its source: login. Run kraft mirrors describe."

  - interval: 1m
    input_series:
      - series: kraft_mirror_lag_seconds{job="kafka",mirror="old",topic="orders",partition="0"}
        values: 1x10 60+60x30
      - series: kraft_mirror_paused{job="kafka",mirror="old"}
        values: 0x10 1x15 0x15
    alert_rule_test:
      - {alertname: KafkaMirrorLags, eval_time: 10m}
      - {alertname: KafkaMirrorLags, eval_time: 25m}
      - alertname: KafkaMirrorLags
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, mirror: old}
            exp_annotations:
              summary: "Mirror old is more than a minute behind. Run kraft mirrors describe."

  - interval: 1m
    input_series:
      - series: kraft_mirror_paused{job="kafka",mirror="old"}
        values: 1x70
    alert_rule_test:
      - {alertname: KafkaMirrorPaused, eval_time: 50m}
      - alertname: KafkaMirrorPaused
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, mirror: old}
            exp_annotations:
              summary: "Mirror old has been paused for an hour. Run kraft mirrors resume."

  - interval: 1m
    input_series:
      - series: kraft_backup_age_seconds{job="kafka"}
        values: 0+60x20
      - series: kraft_backup_interval_seconds{job="kafka"}
        values: 30x20
      - series: kraft_backup_age_seconds{job="hourly"}
        values: 0+60x20
      - series: kraft_backup_interval_seconds{job="hourly"}
        values: 3600x20
      - series: kraft_backup_restore_point_timestamp_seconds{job="never"}
        values: 0x20
    alert_rule_test:
      - {alertname: KafkaBackupOld, eval_time: 4m}
      - alertname: KafkaBackupOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "The backup has no recent restore point, and retention waits for it. Run kraft backups status."
          - exp_labels: {severity: warning, job: never}
            exp_annotations:
              summary: "The backup has no recent restore point, and retention waits for it. Run kraft backups status."

  - interval: 1m
    input_series:
      - series: kraft_bucket_problems{job="kafka",instance="a"}
        values: 1 1 0x5 1x10
    alert_rule_test:
      - {alertname: KafkaBucketProblem, eval_time: 6m}
      - alertname: KafkaBucketProblem
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka}
            exp_annotations:
              summary: "A broker has a problem with the bucket. Run kraft backups status."

  - interval: 1m
    input_series:
      - series: kraft_certificate_expiry_timestamp_seconds{job="kafka",instance="a",listener="SSL",store="keystore",subject="CN=a"}
        values: 2593800x60
    alert_rule_test:
      - {alertname: KafkaCertificateExpiresSoon, eval_time: 20m}
      - alertname: KafkaCertificateExpiresSoon
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kafka, instance: a, subject: CN=a}
            exp_annotations:
              summary: "The certificate CN=a on a expires within 30 days. Renew it."

  - interval: 1m
    input_series:
      - series: kraft_certificate_expiry_timestamp_seconds{job="kafka",instance="a",listener="SSL",store="keystore",subject="CN=a"}
        values: 261000x60
    alert_rule_test:
      - {alertname: KafkaCertificateExpiresNow, eval_time: 20m}
      - alertname: KafkaCertificateExpiresNow
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: critical, job: kafka, instance: a, subject: CN=a}
            exp_annotations:
              summary: "Nobody can connect to a when CN=a expires, within 3 days. Renew it."
