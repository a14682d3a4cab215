"""`headrace registry`: manage schemas."""
