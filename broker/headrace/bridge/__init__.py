"""The asyncio client of the Rust engine, with peer requests and replicated logs on top of it."""
