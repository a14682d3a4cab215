"""Code generated from the signatures of the engine's operations."""
