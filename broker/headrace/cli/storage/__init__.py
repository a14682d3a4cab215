"""`headrace storage`, and the restores from a bucket."""
