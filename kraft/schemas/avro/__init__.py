"""Avro, with the results of Apache Avro 1.12 for Java. Begin with `schema`."""
