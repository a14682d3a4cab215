"""Typed cluster operations, shared by all HTTP listeners. `api` has the entry points."""
