# The broker's settings in airtai/faststream, for bitnami/kafka 3.5.
x-test: {from_host: 127.0.0.1:9092, data: /bitnami/kafka}
services:
  kafka:
    image: ${IMAGE}
    ports: ["9092:9092"]
    security_opt: ["no-new-privileges:true"]
    environment:
      ALLOW_PLAINTEXT_LISTENER: "true"
      KAFKA_ENABLE_KRAFT: "true"
      KAFKA_BROKER_ID: 1
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_PROCESS_ROLES: broker,controller
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://127.0.0.1:9092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
