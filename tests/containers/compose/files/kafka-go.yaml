# The broker's settings in segmentio/kafka-go, for wurstmeister/kafka with KAFKA_CREATE_TOPICS.
x-test: {from_host: localhost:9092, data: /kafka, topics: {test-writer-0: 3, test-writer-1: 3}}
services:
  zookeeper: {image: wurstmeister/zookeeper}
  kafka:
    image: ${IMAGE}
    ports: ["9092:9092"]
    environment:
      KAFKA_VERSION: 0.10.1.0
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_HOST_NAME: localhost
      KAFKA_ADVERTISED_PORT: 9092
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "true"
      KAFKA_CREATE_TOPICS: test-writer-0:3:1,test-writer-1:3:1
