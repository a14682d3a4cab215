"""Test doubles. Each module says why the real part cannot be used."""
