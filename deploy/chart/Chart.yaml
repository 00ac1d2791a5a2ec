apiVersion: v2
name: kraft-node
description: A Kafka-compatible cluster written in Python
type: application
version: 0.22.0
appVersion: 0.22.0
kubeVersion: ">=1.28.0-0"
