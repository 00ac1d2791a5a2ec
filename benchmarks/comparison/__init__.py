"""The rules and the loads with which kraft-node is compared with Apache Kafka. Everything here blocks."""
