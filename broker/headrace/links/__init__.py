"""The control plane of links, which mirror topics from a source cluster.

The engine copies records and changes the state of topics. This package copies everything else
(`sync`), and provides the operations behind the admin API and the console (`service`). Every node
runs `agent`, which imports the rest only once a link exists.
"""
