"""Readers of users' files and values. They are bounded, and reject ambiguous input."""
