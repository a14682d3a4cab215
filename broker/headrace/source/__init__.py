"""Read-only access to another cluster through the Kafka API.

librdkafka cannot describe log directories, quotas or API versions, and reads no Java trust stores,
so this package has its own small client. It can encode only the requests in `messages`, none of
which changes a cluster.

`client_config` loads the connection settings, `cluster` sends requests, and `reader` collects an
`inventory`.
"""
