# Three nodes on one machine:
#   docker compose -f deploy/compose.yaml up --wait
# Clients on the host use 127.0.0.1:19092, and containers in this network use kraft-1:9092.
# The schema registry is at http://127.0.0.1:8081, and in this network at http://kraft-1:8081.
name: kraft

x-node: &node
  image: localhost/kraft-node:slim
  pull_policy: never
  depends_on:
    token:
      condition: service_completed_successfully
  environment:
    KRAFT_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
    KRAFT_SCHEMA_REGISTRY_LISTENER: ":8081"
  healthcheck:
    test: [CMD, kraft-ready]
    interval: 5s
    timeout: 5s
    start_period: 1m
  restart: unless-stopped
  stop_grace_period: 2m
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Makes the join token once. The node at the token's first address founds the cluster.
  token:
    image: localhost/kraft-node:slim
    build:
      context: ..
      dockerfile: deploy/Containerfile
      target: slim
    pull_policy: never  # builds the image only if it is missing
    network_mode: none
    entrypoint: [sh, -ec]
    command:
      - |
        cd /var/lib/kraft
        test -s join-token && exit
        umask 077
        kraft join-token create kraft-1:9093 kraft-2:9093 kraft-3:9093 > join-token
    volumes: ["token:/var/lib/kraft"]

  kraft-1:
    <<: *node
    command:
      - run
      - --init
      - --join=/run/kraft/join-token
      - --host=kraft-1
      - --listeners=PLAINTEXT://:9092,HOST://:19092
      - --advertised-listeners=PLAINTEXT://kraft-1:9092,HOST://127.0.0.1:19092
    ports: ["127.0.0.1:19092:19092", "127.0.0.1:8081:8081"]
    volumes: ["kraft-1:/var/lib/kraft", "token:/run/kraft:ro"]

  kraft-2:
    <<: *node
    command:
      - run
      - --init
      - --join=/run/kraft/join-token
      - --host=kraft-2
      - --listeners=PLAINTEXT://:9092,HOST://:29092
      - --advertised-listeners=PLAINTEXT://kraft-2:9092,HOST://127.0.0.1:29092
    ports: ["127.0.0.1:29092:29092"]
    volumes: ["kraft-2:/var/lib/kraft", "token:/run/kraft:ro"]

  kraft-3:
    <<: *node
    command:
      - run
      - --init
      - --join=/run/kraft/join-token
      - --host=kraft-3
      - --listeners=PLAINTEXT://:9092,HOST://:39092
      - --advertised-listeners=PLAINTEXT://kraft-3:9092,HOST://127.0.0.1:39092
    ports: ["127.0.0.1:39092:39092"]
    volumes: ["kraft-3:/var/lib/kraft", "token:/run/kraft:ro"]

volumes:
  token:
  kraft-1:
  kraft-2:
  kraft-3:
