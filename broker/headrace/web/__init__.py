"""Shared by all HTTP listeners: servers, TLS, authentication, error handling and limits."""
