# The settings of apache/kafka's example with a mounted file and client certificates. The test makes the
# stores.
x-test:
  from_host: localhost:9093
  data: /tmp/kraft-combined-logs
  client:
    security.protocol: SSL
    ssl.ca.location: secrets/ca.pem
    ssl.certificate.location: secrets/client.pem
    ssl.key.location: secrets/client.key
    ssl.endpoint.identification.algorithm: none
services:
  broker:
    image: ${IMAGE}
    hostname: broker
    ports: ["9092:9092", "9093:9093"]
    volumes: ["./secrets:/etc/kafka/secrets:z", "./apache-file-input:/mnt/shared/config:z"]
    environment:
      CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
      KAFKA_LISTENERS: PLAINTEXT_HOST://:9092,SSL://:9093,CONTROLLER://:29093,PLAINTEXT://:19092
