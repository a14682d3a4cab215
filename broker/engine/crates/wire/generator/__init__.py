"""Rust code generation from Kafka's message schemas."""
