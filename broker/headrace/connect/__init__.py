"""Operates Apache Kafka Connect through its REST API, whoever has deployed the workers."""
