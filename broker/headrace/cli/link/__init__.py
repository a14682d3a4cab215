"""The `headrace link` commands."""
