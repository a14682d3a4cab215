"""Kafka and HTTP clients, and the workloads that run on them."""
