"""`headrace dev`: local clusters for development and tests."""
