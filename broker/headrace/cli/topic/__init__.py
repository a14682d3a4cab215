"""`headrace topic`: manage topics, produce and consume."""
