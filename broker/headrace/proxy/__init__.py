"""The HTTP proxy: Confluent's REST Proxy API (v2 and v3), plus server-sent events."""
