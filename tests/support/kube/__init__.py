"""A local Kubernetes cluster and its tools."""
