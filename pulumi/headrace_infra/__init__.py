"""Provision hosts for a Headrace cluster, locally or on AWS."""
