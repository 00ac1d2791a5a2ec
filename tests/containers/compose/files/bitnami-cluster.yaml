# The settings of the cluster in bitnami/containers.
x-test: {in_network: kafka-0:9092, brokers: 3}
x-node: &node
  KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR: 2
services:
  kafka-0:
    image: ${IMAGE}
    ports: ["9092"]
    environment: {<<: *node, KAFKA_CFG_NODE_ID: 0}
    volumes: ["data-0:/bitnami/kafka"]
  kafka-1:
    image: ${IMAGE}
    ports: ["9092"]
    environment: {<<: *node, KAFKA_CFG_NODE_ID: 1}
    volumes: ["data-1:/bitnami/kafka"]
  kafka-2:
    image: ${IMAGE}
    ports: ["9092"]
    environment: {<<: *node, KAFKA_CFG_NODE_ID: 2}
    volumes: ["data-2:/bitnami/kafka"]
volumes: {data-0: {}, data-1: {}, data-2: {}}
