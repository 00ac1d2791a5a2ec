# List the `node.listener` of every broker and controller, then run in this folder:
#
#     prometheus --config.file=prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # One job for each cluster. The alert KafkaNodeDown covers jobs whose names begin with "kafka".
  - job_name: kafka
    static_configs:
      - targets: ["localhost:9093"]
