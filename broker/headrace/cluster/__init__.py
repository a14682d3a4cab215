"""Typed operations on the cluster, shared by the HTTP services."""
