"""The control plane of links, which mirror topics from a source cluster.

The engine copies records and offsets, and decides who owns what. This package copies the rest
(`sync`), and provides the operations behind the admin API and the console (`service`). Every node
runs `agent`, which imports the rest only once a link exists.
"""
