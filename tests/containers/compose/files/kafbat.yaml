# The settings of a broker and of the init container in kafbat/kafka-ui. There, a mounted script makes these
# edits to Confluent's start scripts.
x-test: {from_host: localhost:9092, data: /tmp/kraft-combined-logs, job: init, topics: {second.users: 3}}
services:
  kafka0:
    image: ${IMAGE}
    hostname: kafka0
    ports: ["9092:9092", "9997:9997"]
    command:
      - bash
      - -ec
      - |
        cd /etc/confluent/docker
        sed -i /KAFKA_ZOOKEEPER_CONNECT/d configure
        sed -i /zk-ready/d ensure
        echo "kafka-storage format -g -t $$(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >> ensure
        /etc/confluent/docker/run
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka0:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_LISTENERS: PLAINTEXT://kafka0:29092,CONTROLLER://kafka0:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka0:29092,PLAINTEXT_HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
      KAFKA_JMX_PORT: 9997
      KAFKA_JMX_OPTS: -Dcom.sun.management.jmxremote
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  init:
    image: ${IMAGE}
    depends_on: [kafka0]
    command:
      - bash
      - -ec
      - |
        cub kafka-ready -b kafka0:29092 1 30
        kafka-topics --create --topic second.users --partitions 3 --replication-factor 1 --if-not-exists \
            --bootstrap-server kafka0:29092
        echo '{}' | kafka-console-producer --bootstrap-server kafka0:29092 -topic second.users
