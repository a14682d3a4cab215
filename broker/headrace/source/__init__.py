"""Read-only access to another cluster through the Kafka API.

`client_config` loads the connection settings, `cluster` sends requests, and `reader` collects an
`inventory`. The client is the engine's, which accepts only requests that change nothing.
"""
