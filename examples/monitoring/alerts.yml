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

      - alert: KafkaOfflinePartitions
        expr: sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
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
        expr: sum by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A new leader may lack acknowledged records. Read the brokers' logs."

      - alert: KafkaDiskAlmostFull
        expr: kraft_log_dir_usable_bytes / kraft_log_dir_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stops when its disk is full. Lower the retention, or add space."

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
