"""Headrace: a Kafka-API-compatible event streaming platform."""

import sys

from headrace._moved import MovedModules

# Must equal the version in broker/engine/Cargo.toml; a test compares them.
__version__ = "0.5.0"

sys.meta_path.append(MovedModules())
