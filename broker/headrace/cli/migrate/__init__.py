"""`headrace migrate`: compare another cluster with Headrace."""
