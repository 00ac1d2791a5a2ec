# Rules for the JMX exporter that spell Kafka's MBeans as `metrics.names=confluent` does.
# recorded_names.txt has the names under the dashboards' own rules.
lowercaseOutputName: true
lowercaseOutputLabelNames: true
rules:
  - pattern: 'kafka\.server<type=\w+, name=(RequestHandlerAvgIdlePercent)><>(OneMinuteRate):'
    name: kafka_server_kafkarequesthandlerpool_$1_$2
  - pattern: 'kafka\.([\w.]+)<type=(\w+), name=([\w-]+), (\w+)=([^,]+), (\w+)=([^,]+)><>(?:Count|Value):'
    name: kafka_$1_$2_$3
    labels: {$4: $5, $6: $7}
  - pattern: 'kafka\.([\w.]+)<type=(\w+), name=([\w-]+), (\w+)=([^,]+)><>(?:Count|Value):'
    name: kafka_$1_$2_$3
    labels: {$4: $5}
  - pattern: 'kafka\.([\w.]+)<type=(\w+), name=([\w-]+)><>(?:Count|Value):'
    name: kafka_$1_$2_$3
  - pattern: 'kafka\.([\w.]+)<type=(\w+), name=(\w+), (\w+)=([^,]+)><>(\d+)thPercentile:'
    name: kafka_$1_$2_$3
    labels: {$4: $5, quantile: 0.$6}
  - pattern: 'kafka\.([\w.]+)<type=(\w+), name=(\w+)><>(\d+)thPercentile:'
    name: kafka_$1_$2_$3
    labels: {quantile: 0.$4}
  - pattern: 'type=socket-server-metrics, clientSoftwareName=(.+), clientSoftwareVersion=(.+), listener=(.+), networkProcessor=(.+)><>connections:'
    name: kafka_server_socketservermetrics_connections
    labels: {client_software_name: $1, client_software_version: $2, listener: $3, network_processor: $4}
  - pattern: 'type=socket-server-metrics, listener=(.+), networkProcessor=(.+)><>([\w-]+):'
    name: kafka_server_socketservermetrics_$3
    labels: {listener: $1, network_processor: $2}
  - pattern: 'kafka\.server<type=(Produce|Fetch|Request), user=(.+), client-id=(.+)><>([\w-]+):'
    name: kafka_server_$1_$4
    labels: {user: $2, client_id: $3}
  - pattern: 'kafka\.server<type=([\w-]+-metrics)><>([\w-]+):'
    name: kafka_server_$1_$2
