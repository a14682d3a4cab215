"""The admin API and Kafka clients that commands use."""
