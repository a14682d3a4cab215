"""Headrace: a Kafka-API-compatible event streaming platform."""

# Must equal the version in broker/engine/Cargo.toml; a test compares them.
__version__ = "0.6.0"
