# Alert rules for `metrics.names=strimzi`, the default. alerts_test.yml tests each rule.
groups:
  - name: kafka
    rules:
      - alert: KafkaNodeDown
        expr: up{job=~"kafka.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Check its process and its log."

      - alert: KafkaNoActiveController
        expr: |
          (sum by (job) (kafka_controller_kafkacontroller_activecontrollercount)
            or 0 * count by (job) (kraft_node_info)) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster lacks a single active controller. Start a majority of the controllers."

      - alert: KafkaQuorumDegraded
        expr: kraft_quorum_connected_voters < kraft_quorum_voters
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach every controller. Run kraft doctor."

      - alert: KafkaQuorumUnstable
        expr: max by (job) (increase(kraft_quorum_elections_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The active controller keeps changing. Check the controllers' disks and network."

      - alert: KafkaBrokerNotServing
        expr: kraft_broker_serving == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but does not serve. Check its log, and its network to the other nodes."

      - alert: KafkaBrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The controllers do not hear from a broker. Run kraft doctor, which names the broker."

      # Nodes cannot see that clients do not reach them. Adapt the rates if your traffic comes in bursts.
      - alert: KafkaWritesDropped
        expr: |
          rate(kafka_server_brokertopicmetrics_messagesin_total{topic=""}[45s])
            < 0.1 * (rate(kafka_server_brokertopicmetrics_messagesin_total{topic=""}[15m] offset 1m) > 10)
          and on (job, instance) kafka_server_replicamanager_leadercount > 0
        for: 45s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads partitions, but gets few records. Check the producers, and their network to it."

      - alert: KafkaOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Partitions have no leader. Run kraft topics list --offline."

      - alert: KafkaUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions refuse writes with acks=all. Run kraft doctor."

      - alert: KafkaUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replicas are out of sync. Run kraft topics list --under-replicated."

      - alert: KafkaUncleanElection
        expr: sum by (job, reason) (increase(kraft_partition_unclean_elections_total{reason!="last_leader_returned"}[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A new leader may lack acknowledged records ({{ $labels.reason }}). See partition.unclean_election in the controllers' logs."

      - alert: KafkaLastLeaderReturned
        expr: sum by (job) (increase(kraft_partition_unclean_elections_total{reason="last_leader_returned"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Leaders returned after an unclean stop. Only a power loss loses records. See partition.unclean_election in the controllers' logs."

      - alert: KafkaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} has failed. Repair or replace the disk, and restart the node."

      - alert: KafkaDiskAlmostFull
        expr: kraft_log_dir_usable_bytes / kraft_log_dir_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records when its disk is full. Add space, or move replicas away."

      - alert: KafkaDiskFull
        expr: kraft_log_dir_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records: its disk is full. Delete or truncate topics, or add space."

      - alert: KafkaStrayLogs
        expr: kraft_log_dir_stray_bytes / kraft_log_dir_size_bytes > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps logs that no replica uses. See kraft log-dirs remove-strays."

      - alert: KafkaDiskFillsFast
        expr: predict_linear(kraft_log_dir_usable_bytes[5m], 1800) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fills its disk within 30 minutes. Add space, or slow the producers."

      - alert: KafkaEventLoopSaturated
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses its whole core. Add brokers, or let producers batch more."

      - alert: KafkaEventLoopStalls
        expr: kraft_event_loop_lag_seconds > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stalls repeatedly. Check its disk and its CPU limit."

      - alert: KafkaGroupStalled
        expr: |
          sum by (job, consumergroup, topic) (kafka_consumergroup_lag_sum) > 0
          and sum by (job, consumergroup, topic) (changes(kafka_consumergroup_current_offset_sum[5m])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} lags and commits nothing. Run kraft groups describe."

      # A lag of 1 may be the marker of a transaction.
      - alert: KafkaPartitionStuck
        expr: |
          max by (job, consumergroup, topic, partition) (kafka_consumergroup_lag) > 1
          and sum by (job, consumergroup, topic, partition) (changes(kafka_consumergroup_current_offset[5m])) == 0
          and on (job, consumergroup) kafka_consumergroup_members > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} has members, but commits nothing in {{ $labels.topic }}-{{ $labels.partition }}. Run kraft groups describe."

      - alert: KafkaOffsetOutsideLog
        expr: max by (job, consumergroup, topic) (kraft_consumergroup_deleted_unread + kraft_consumergroup_beyond_end) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumergroup }} has an offset outside the log of {{ $labels.topic }}, and misses records. Run kraft groups describe."

      # The workers of a mirrored topic run at the source.
      - alert: KafkaQueueWithoutWorkers
        expr: |
          sum by (job, queue) (kraft_queue_depth unless on (job, topic) kraft_mirror_lag_seconds) > 0
          and max by (job, queue) (kraft_queue_workers) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tasks wait in {{ $labels.queue }}, and no worker runs. Start a worker."

      # Adapt the times if your tasks take longer.
      - alert: KafkaTaskStuck
        expr: |
          max by (job, queue, topic, partition) (kraft_queue_oldest_task_age_seconds) > 600
          and sum by (job, queue, topic, partition) (changes(kraft_queue_start_offset[10m])) == 0
          and on (job, queue) kraft_queue_workers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The oldest task of {{ $labels.queue }} in {{ $labels.topic }}-{{ $labels.partition }} does not finish. Run kraft queues describe."

      - alert: KafkaDeadLettersBlocked
        expr: |
          sum by (job, queue) (kraft_queue_awaiting_dead_letter) > 0
          and sum by (job, queue) (changes(kraft_queue_dead_lettered_total[5m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} cannot write its dead letters. Run kraft queues describe."

      - alert: KafkaDeadLettersGrow
        expr: max by (job, queue) (kraft_queue_dead_letters) > max by (job, queue) (kraft_queue_dead_letters offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "Tasks of {{ $labels.queue }} have failed. Run kraft queues dead-letters."

      - alert: KafkaMirrorProblem
        expr: max by (job, mirror, kind) (kraft_mirror_problems) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} does not follow its source: {{ $labels.kind }}. Run kraft mirrors describe."

      # Adapt the seconds to the records that you can afford to lose with the source.
      - alert: KafkaMirrorLags
        expr: max by (job, mirror) (kraft_mirror_lag_seconds) > 60 and max by (job, mirror) (kraft_mirror_paused) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is more than a minute behind. Run kraft mirrors describe."

      - alert: KafkaMirrorPaused
        expr: max by (job, mirror) (kraft_mirror_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} has been paused for an hour. Run kraft mirrors resume."

      - alert: KafkaBackupOld
        expr: max by (job) (kraft_backup_age_seconds) > max by (job) (kraft_backup_interval_seconds) + 300 or max by (job) (kraft_backup_restore_point_timestamp_seconds) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup has no recent restore point, and retention waits for it. Run kraft backups status."

      - alert: KafkaBucketProblem
        expr: max by (job) (kraft_bucket_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A broker has a problem with the bucket. Run kraft backups status."

      - alert: KafkaCertificateExpiresSoon
        expr: min by (job, instance, subject) (kraft_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.subject }} on {{ $labels.instance }} expires within 30 days. Renew it."

      - alert: KafkaCertificateExpiresNow
        expr: min by (job, instance, subject) (kraft_certificate_expiry_timestamp_seconds{store="keystore"}) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "Nobody can connect to {{ $labels.instance }} when {{ $labels.subject }} expires, within 3 days. Renew it."
