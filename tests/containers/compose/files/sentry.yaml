# The broker's settings in getsentry/self-hosted, in a version with ZooKeeper and without a broker id.
x-test: {in_network: kafka:9092}
services:
  zookeeper: {image: confluentinc/cp-zookeeper}
  kafka:
    image: ${IMAGE}
    depends_on: [zookeeper]
    restart: unless-stopped
    ulimits: {nofile: {soft: 4096, hard: 4096}}
    volumes: ["data:/var/lib/kafka/data", "log:/var/lib/kafka/log", "secrets:/etc/kafka/secrets"]
    healthcheck: {test: [CMD-SHELL, nc -z localhost 9092], interval: 10s, timeout: 10s, retries: 30}
    environment:
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
      KAFKA_LOG_RETENTION_HOURS: 24
      KAFKA_MESSAGE_MAX_BYTES: 50000000
      KAFKA_MAX_REQUEST_SIZE: 50000000
      KAFKA_LOG4J_ROOT_LOGLEVEL: WARN
      KAFKA_TOOLS_LOG4J_LOGLEVEL: WARN
      CONFLUENT_SUPPORT_METRICS_ENABLE: "false"
volumes: {data: {}, log: {}, secrets: {}}
